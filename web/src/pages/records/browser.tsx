import { useContext, useLayoutEffect, useState } from "preact/hooks";
import { fieldsOf, OptionList, ParamCheckbox, ParamSelect } from "../../components/fields";
import { Card, Notice } from "../../components/layout";
import { AboutContext } from "../../lib/about";
import { apiUrl, type Params, path, withParams } from "../../lib/api";
import { count, counted, ZONE } from "../../lib/format";
import type { KeyAccess, PartitionSummary } from "../../lib/responses";
import { type Route, setParams, useRoute } from "../../lib/router";
import { ColumnPicker, useColumns } from "./columns";
import { decodingOf, DecodingSelect } from "./decoding";
import { hasEnded, rangeOf, TimeRangeFields } from "./range";
import { type Reading, useReading } from "./reading";
import { RecordRow } from "./row";

const ORIGINS = { "": "Newest first", start: "Oldest first", offset: "From an offset" };
const SCOPES = {
  all: "Text anywhere",
  key: "Text in key",
  value: "Text in value",
  headers: "Text in headers",
  history: "History of key",
};

/** Translates the state of the page to parameters of the API. In both, a time is in milliseconds. */
function selectionOf(params: Route["params"]): Params {
  const { from, at, partition, q, in: scope, committed } = params;
  return {
    order: from ? "oldest" : "newest",
    from: from === "offset" && at,
    ...rangeOf(params),
    partition,
    ...(scope === "history" ? { key: q } : scope !== "sql" && { contains: q, in: scope }),
    isolation: committed && "read_committed",
  };
}

export function RecordBrowser({ topic, partitions }: { topic: string; partitions: PartitionSummary[] }) {
  const { params } = useRoute();
  const where = (params.in === "sql" && params.q) || "";
  const selection = selectionOf(params);
  const decoding = where ? {} : decodingOf(params);
  const canFollow = !params.from && !where && !hasEnded(rangeOf(params));
  const isLive = canFollow && !params.paused;
  const reading = useReading(topic, { ...selection, ...decoding }, where, isLive);
  const records = reading.records.filter((record) => record.offset >= (partitions[record.partition]?.start ?? 0));
  const columns = useColumns(records);
  const hasKeys = !columns.length || records.some((record) => record.key);
  const isFiltered = Boolean(params.q || selection.from_time || selection.to_time);
  const { isBusy, isStopped, scanned, remaining, leaderless, skipped } = reading;
  const total = Number(scanned) + Number(remaining);
  const pause = () => canFollow && setParams({ paused: true });
  const download = (params: Params) => apiUrl(withParams(path`topics/${topic}/download`, { ...selection, ...params }));
  return (
    <Card>
      <div class="toolbar">
        {!where && <Origin />}
        <ParamSelect
          label="Partition"
          param="partition"
          options={[
            ["", "All partitions"],
            ...partitions.map((_, number) => [`${number}`, `Partition ${number}`] as const),
          ]}
        />
        <Search />
        {!where && !selection.key && <ParamCheckbox label="Committed only" param="committed" />}
        {canFollow && (
          <button class={isLive ? "live" : undefined} onClick={() => setParams({ paused: isLive })}>
            {isLive ? "Pause" : "Resume"}
          </button>
        )}
      </div>
      <div class="toolbar status">
        <TimeRangeFields />
        <span class="grow" />
        <ColumnPicker records={records} columns={columns} />
      </div>
      <div class="toolbar status">
        <span class="grow">
          {counted(records.length, "record")} shown
          {isFiltered && total > 0 && !reading.key_access?.indexed && (
            <>
              {" "}
              · searched {count(scanned)} of {counted(total, "offset")}{" "}
              <progress aria-label="Searched" value={Number(scanned)} max={total || 1} />
            </>
          )}
          {skipped > 0 && ` · ${counted(skipped, "offset")} skipped: records arrived too fast`}
        </span>
        {isFiltered && isBusy && <button onClick={() => (pause(), reading.stop())}>Stop</button>}
        {!where && <DecodingSelect part="key" />}
        {!where && <DecodingSelect part="value" />}
        {!where && (
          <span>
            Download {isFiltered ? "matches" : "all"} as{" "}
            <a href={download({ ...decoding, format: "ndjson" })} download>
              NDJSON
            </a>
            ,{" "}
            <a
              href={download({ ...(params.q && decoding), encoding: "base64" })}
              download
              title="NDJSON with the exact bytes"
            >
              Base64
            </a>{" "}
            or{" "}
            <a href={download({ ...decoding, format: "csv" })} download>
              CSV
            </a>
          </span>
        )}
      </div>
      {reading.key_access && <div class="toolbar status">{accessText(reading.key_access)}</div>}
      <Notice>{reading.error}</Notice>
      <Notice tone="warning">
        {leaderless.length > 0 && `These partitions have no leader: ${leaderless.join(", ")}.`}
      </Notice>
      {records.length ? (
        <div class="scroll">
          <table class={columns.length ? "records with-fields" : "records"}>
            <thead>
              <tr>
                <th title={ZONE}>Timestamp</th>
                <th class="numeric">Partition</th>
                <th class="numeric">Offset</th>
                {hasKeys && <th>Key</th>}
                {!columns.length && <th>Value</th>}
                {columns.map(({ title, isNumeric }) => (
                  <th class={isNumeric ? "cell numeric" : "cell"} title={title}>
                    {title}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {records.map((record) => (
                <RecordRow
                  key={`${record.partition}:${record.offset}`}
                  topic={topic}
                  record={record}
                  decoding={decoding}
                  columns={columns}
                  showsKey={hasKeys}
                  onOpen={pause}
                />
              ))}
            </tbody>
          </table>
        </div>
      ) : (
        !reading.error && <p class="empty">{emptyText(reading, isFiltered, isLive)}</p>
      )}
      {!isBusy && (isStopped || remaining > 0) && (
        <footer class="toolbar">
          {where ? (
            <span class="muted">The search ended before the end of the topic.</span>
          ) : (
            <button onClick={() => (pause(), reading.more())}>{params.q ? "Continue search" : "Load more"}</button>
          )}
        </footer>
      )}
    </Card>
  );
}

function accessText({ indexed, notes }: KeyAccess): string {
  return [indexed ? "Committed records, from the key index" : "Committed records, from a scan", ...notes].join(" · ");
}

function emptyText({ isBusy, isStopped }: Reading, isSearch: boolean, isLive: boolean): string {
  if (isBusy) return "Reading…";
  if (isStopped) return "The search was stopped before it found a match.";
  if (isSearch) return "No record matches.";
  return isLive ? "No records yet. New ones appear here." : "No records.";
}

function Origin() {
  const { params } = useRoute();
  const { from = "", at } = params;
  return (
    <>
      <select
        aria-label="Start"
        value={from === "time" ? "start" : from}
        onChange={(event) => setParams({ ...rangeOf(params), from: event.currentTarget.value, at: "" })}
      >
        <OptionList options={ORIGINS} />
      </select>
      {from === "offset" && (
        <input
          aria-label="Offset"
          placeholder="Offset"
          inputMode="numeric"
          size={12}
          defaultValue={at}
          onChange={(event) => setParams({ at: event.currentTarget.value.trim() })}
        />
      )}
    </>
  );
}

function Search() {
  const { params } = useRoute();
  const { q = "", in: scope } = params;
  const { from_time, to_time } = rangeOf(params);
  const [text, setText] = useState(q);
  useLayoutEffect(() => setText(q), [q]);
  const hasSql = useContext(AboutContext).services.includes("sql");
  return (
    <form
      class="search grow"
      onSubmit={(event) => (event.preventDefault(), setParams(fieldsOf(event.currentTarget), { isNewEntry: true }))}
    >
      <select name="in" aria-label="Search by">
        <OptionList options={hasSql ? { ...SCOPES, sql: "SQL condition" } : SCOPES} selected={scope} />
      </select>
      <input
        type="search"
        name="q"
        class="grow"
        aria-label="Search"
        placeholder={from_time || to_time ? "Search the time range" : "Search the whole topic"}
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
      />
      <button>Search</button>
    </form>
  );
}
