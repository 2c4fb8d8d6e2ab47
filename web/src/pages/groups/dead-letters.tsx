import { useState } from "preact/hooks";
import { Action, type Preview } from "../../components/action";
import { Code } from "../../components/code";
import { type Fields, Select } from "../../components/fields";
import { Card, Loaded, Notice } from "../../components/layout";
import { Table } from "../../components/table";
import { path, request, useQuery } from "../../lib/api";
import { count, counted, time, UNKNOWN, ZONE } from "../../lib/format";
import type { DeadLetterPage, DeadLetterRow, DeadLetterTopic, RedriveResult } from "../../lib/responses";
import { href } from "../../lib/router";
import { Headers, Part, Summary } from "../records/row";

/** Each poll reads the dead letters again. */
const POLL_MS = 5000;
const TARGETS = { auto: "Automatic", source: "The job's topic, for all groups", retry: "This group's retry topic" };

export function waitingText(topics: DeadLetterTopic[]): string {
  const total = count(topics.reduce((sum, topic) => sum + Number(topic.waiting), 0));
  return topics.every((topic) => topic.is_exact) ? total : `≤ ${total}`;
}

export function DeadLetters({ group }: { group: string }) {
  const query = useQuery<DeadLetterPage>(path`groups/${group}/dead-letters`, POLL_MS);
  return <Loaded query={query}>{(page) => <Letters group={group} {...page} />}</Loaded>;
}

function Letters({ group, rows, has_more }: DeadLetterPage & { group: string }) {
  const [chosen, setChosen] = useState<string[]>([]);
  if (!rows.length) {
    return (
      <Card>
        <p class="empty">No dead letters wait.</p>
      </Card>
    );
  }
  const toggle = (id: string) => setChosen(chosen.includes(id) ? chosen.filter((own) => own !== id) : [...chosen, id]);
  // A choice stays a choice when another user has redriven its rows. It never turns into "all".
  const selection = { group, ids: chosen.length ? chosen : undefined, onDone: () => setChosen([]) };
  return (
    <Card>
      <div class="toolbar">
        <span class="muted grow">{has_more && `The oldest ${count(rows.length)} are shown.`}</span>
        <Discard {...selection} />
        <Redrive {...selection} />
      </div>
      <div class="scroll">
        <table class="records dead-letters">
          <thead>
            <tr>
              <th aria-label="Selected" />
              <th title={ZONE}>Given up</th>
              <th>Source</th>
              <th class="numeric">Offset</th>
              <th class="numeric">Attempts</th>
              <th>Error</th>
              <th>Value</th>
            </tr>
          </thead>
          <tbody>
            {rows.map((row) => (
              <Letter key={row.id} row={row} isChosen={chosen.includes(row.id)} onChoose={() => toggle(row.id)} />
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  );
}

function Letter({ row, isChosen, onChoose }: { row: DeadLetterRow; isChosen: boolean; onChoose: () => void }) {
  const [isOpen, setOpen] = useState(false);
  const [topic, partition, offset] = row.id.split(":");
  return (
    <>
      <tr class="record" onClick={() => setOpen(!isOpen)}>
        <td onClick={(event) => event.stopPropagation()}>
          <input type="checkbox" aria-label={`Select ${row.id}`} checked={isChosen} onChange={onChoose} />
        </td>
        <td>
          <button class="disclosure" aria-expanded={isOpen}>
            {time(row.timestamp)}
          </button>
        </td>
        <td class="data key">{row.source_topic === null ? UNKNOWN : `${row.source_topic}-${row.source_partition}`}</td>
        <td class="numeric">{count(row.source_offset)}</td>
        <td class="numeric">{count(row.attempts)}</td>
        <td class="data value">{row.error ?? UNKNOWN}</td>
        <td class="data value">{row.missing ? <i class="muted">not available</i> : <Summary content={row.value} />}</td>
      </tr>
      {isOpen && (
        <tr class="opened">
          <td colSpan={7}>
            <div class="stack">
              <div>
                <h3>Error</h3>
                <Code json={false} text={row.traceback ?? row.error ?? UNKNOWN} />
              </div>
              {row.missing ? (
                <Notice tone="warning">The job is not available: {row.missing}.</Notice>
              ) : (
                <>
                  <Part title="Key" content={row.key} />
                  <Part title="Value" content={row.value} />
                  <Headers headers={row.headers} />
                </>
              )}
              <a href={href(["topics", topic!], { from: "offset", at: offset, partition })}>{row.id}</a>
            </div>
          </td>
        </tr>
      )}
    </>
  );
}

interface Selection {
  group: string;
  /** By default all that wait. */
  ids?: string[];
  onDone: () => void;
}

const labelOf = (verb: string, ids?: string[]) => `${verb} ${ids ? `${count(ids.length)} selected` : "all"}`;

/** Makes a dry run. The change then leaves out the dead letters that have arrived since. */
async function previewOf(target: string, body: object, [future, past]: string[], onDone: () => void): Promise<Preview> {
  const plan = await request<RedriveResult>("POST", target, { ...body, dry_run: true });
  async function apply() {
    const result = await request<RedriveResult>("POST", target, { ...body, before: plan.ends });
    onDone();
    const [reason] = Object.values(result.skipped);
    const skipped = reason ? ` Skipped ${count(result.skipped_count)}: ${reason}.` : "";
    return `${past} ${counted(result.count, "dead letter")}.${skipped}`;
  }
  const content = (
    <>
      <p>
        {counted(plan.count, "dead letter")} will be {future}.
      </p>
      {Object.entries(plan.sent).map(([topic, jobs]) => (
        <p>
          {counted(jobs, "job")} to <code>{topic}</code>
        </p>
      ))}
      {plan.skipped_count > 0 && (
        <Table
          rows={Object.entries(plan.skipped)}
          columns={[
            { title: "Skipped", cell: ([id]) => id },
            { title: "Reason", cell: ([, reason]) => reason },
          ]}
        />
      )}
    </>
  );
  return { content, apply: plan.count ? apply : undefined };
}

function Redrive({ group, ids, onDone }: Selection) {
  const preview = ({ to }: Fields) =>
    previewOf(path`groups/${group}/dead-letters/redrive`, { ids, to }, ["redriven", "Redrove"], onDone);
  return (
    <Action
      id="dead-letters.redrive"
      label={labelOf("Redrive", ids)}
      confirm="Redrive"
      tone="primary"
      preview={preview}
      previewOnOpen
    >
      <Select
        label="Send to"
        name="to"
        options={TARGETS}
        hint="Automatic takes the retry topic if other groups read the job's topic, or if that is indexed or compacted. Only Ottla's workers read a retry topic."
      />
    </Action>
  );
}

function Discard({ group, ids, onDone }: Selection) {
  const preview = () =>
    previewOf(path`groups/${group}/dead-letters/discard`, { ids }, ["discarded", "Discarded"], onDone);
  return (
    <Action
      id="dead-letters.discard"
      label={labelOf("Discard", ids)}
      confirm="Discard"
      tone="danger"
      preview={preview}
      previewOnOpen
    >
      <p>Their jobs will not run. The records stay in the dead-letter topic.</p>
    </Action>
  );
}
