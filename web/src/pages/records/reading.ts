/** Reads a topic: pages of a scan or of a search, and new records as they arrive. */

import { useRef, useState } from "preact/hooks";
import { get, messageOf, nextPoll, type Params, path, stream, useAbortable, withParams } from "../../lib/api";
import { parse } from "../../lib/json";
import type { RecordPage, SearchProgress } from "../../lib/responses";
import { withProto } from "./proto";

const PAGE_RECORDS = 50;
const SQL_RECORDS_MAX = 500;
const LIVE_RECORDS_MAX = 200;
const LIVE_POLL_MS = 700;

export interface Reading extends RecordPage {
  isBusy: boolean;
  isStopped: boolean;
  /** New offsets that the live view has not read, because they arrived too fast. */
  skipped: number;
  error?: string;
}

const START: Reading = {
  records: [],
  scanned: 0,
  remaining: 0,
  cursor: "",
  end: "",
  leaderless: [],
  key_access: null,
  isBusy: true,
  isStopped: false,
  skipped: 0,
};

/** `selection` has the parameters of the API. With `where`, the SQL service searches instead. */
export function useReading(topic: string, selection: Params, where: string, isLive: boolean) {
  const [shown, setShown] = useState(START);
  const reading = useRef(START);
  const scan = useRef(new AbortController());
  const key = JSON.stringify([selection, where]);

  function update(changes: Partial<Reading>, signal: AbortSignal) {
    if (!signal.aborted) setShown((reading.current = { ...reading.current, ...changes }));
  }

  const fetchPage = (params: Params, signal: AbortSignal) =>
    withProto(selection.proto, () =>
      get<RecordPage>(
        withParams(path`topics/${topic}/records`, { ...selection, encoding: "preview", ...params }),
        signal,
      ),
    );

  async function scanPages(signal: AbortSignal) {
    for (let missing = PAGE_RECORDS; missing > 0;) {
      const page = await fetchPage({ cursor: reading.current.cursor, limit: missing }, signal);
      const { records, scanned, end } = reading.current;
      update(
        {
          ...page,
          records: [...records, ...page.records],
          scanned: Number(scanned) + Number(page.scanned),
          end: end || page.end,
        },
        signal,
      );
      missing = page.remaining ? missing - page.records.length : 0;
    }
  }

  function searchBySql(signal: AbortSignal) {
    const partition = selection.partition ? Number(selection.partition) : undefined;
    const { from_time, to_time } = selection;
    return stream(
      "search",
      { topic, where, partition, from_time, to_time, limit: SQL_RECORDS_MAX },
      signal,
      (message) => {
        const progress = parse<SearchProgress>(message);
        update({ ...progress, records: [...reading.current.records, ...progress.records] }, signal);
      },
    );
  }

  async function more() {
    scan.current.abort();
    const { signal } = (scan.current = new AbortController());
    update({ isBusy: true, isStopped: false, error: undefined }, signal);
    const error = await (where ? searchBySql : scanPages)(signal).catch(messageOf);
    update({ isBusy: false, error: error || undefined }, signal);
  }

  function stop() {
    update({ isBusy: false, isStopped: true }, scan.current.signal);
    scan.current.abort();
  }

  useAbortable(
    (signal) => {
      reading.current = START;
      signal.onabort = () => scan.current.abort();
      return more();
    },
    [key],
  );

  useAbortable(
    async (signal) => {
      while (isLive && !signal.aborted) {
        await nextPoll(LIVE_POLL_MS, signal);
        const before = reading.current;
        if (signal.aborted || before.isBusy) continue;
        const changes = await fetchPage({ until: before.end, limit: LIVE_RECORDS_MAX }, signal).then(
          (page) => withNewRecords(before, page),
          (error) => ({ error: messageOf(error) }),
        );
        if (reading.current === before) update(changes, signal);
      }
    },
    [key, isLive],
  );

  return { ...shown, more, stop };
}

/** Puts new records on top. The cursor moves up over those that drop out, so that they can be loaded again. */
function withNewRecords(reading: Reading, page: RecordPage): Partial<Reading> {
  const { end, leaderless } = page;
  if (!reading.end) return { ...page, isStopped: false, error: undefined };
  const records = [...page.records, ...reading.records];
  const dropped = page.records.length ? records.splice(LIVE_RECORDS_MAX) : [];
  const cursor = new Map(
    reading.cursor
      .split(",")
      .filter(Boolean)
      .map((entry) => entry.split(":") as [string, string]),
  );
  for (const record of dropped.reverse()) cursor.set(String(record.partition), String(BigInt(record.offset) + 1n));
  return {
    records,
    end,
    leaderless,
    cursor: [...cursor].map((entry) => entry.join(":")).join(","),
    scanned: Number(reading.scanned) + Number(page.scanned) - dropped.length,
    remaining: Number(reading.remaining) + dropped.length,
    skipped: reading.skipped + Number(page.remaining),
    error: undefined,
  };
}
