/** The time range of the records. Its limits are in the URL, in milliseconds since 1970. */

import { useLayoutEffect, useRef } from "preact/hooks";
import { time, ZONE } from "../../lib/format";
import { type Route, setParams, useRoute } from "../../lib/router";

export interface TimeRange {
  from_time?: string;
  to_time?: string;
}

/** Links of release 0.4.0 have the first limit as `from=time&at=TIME`. */
export const rangeOf = ({ from, at, from_time, to_time }: Route["params"]): TimeRange => ({
  from_time: from_time ?? (from === "time" ? at : undefined),
  to_time,
});

/** Records arrive a little after their timestamps, and clocks differ. */
const LATE_MS = 60_000;

export const hasEnded = ({ to_time }: TimeRange) => Boolean(to_time) && Number(to_time) + LATE_MS < Date.now();

export function TimeRangeFields() {
  const { params } = useRoute();
  const range = rangeOf(params);
  function change(changes: TimeRange) {
    const next = { ...range, ...changes };
    // Kafka finds the start of a range at once. From its end, all later records have to be read first.
    const isClosedNow = next.from_time && next.to_time && !(range.from_time && range.to_time);
    const startsOldest = params.from === "time" || (!params.from && isClosedNow);
    setParams({ ...next, ...(startsOldest && { from: "start", at: "" }) });
  }
  return (
    <>
      <TimeField label="From" value={range.from_time} onChange={(from_time) => change({ from_time })} />
      <TimeField label="To" value={range.to_time} onChange={(to_time) => change({ to_time })} />
      {(range.from_time || range.to_time) && (
        <button onClick={() => change({ from_time: "", to_time: "" })}>All times</button>
      )}
    </>
  );
}

function TimeField({ label, value, onChange }: { label: string; value?: string; onChange: (ms: string) => void }) {
  const input = useRef<HTMLInputElement>(null);
  // A year that is partly typed is before 1970.
  const entered = () => input.current!.value && String(Math.max(0, new Date(input.current!.value).getTime()));
  useLayoutEffect(() => {
    if (entered() !== (value ?? "")) input.current!.value = value ? time(Number(value)).replace(" ", "T") : "";
  }, [value]);
  return (
    <label class="inline" title={ZONE}>
      {label}
      <input
        ref={input}
        type="datetime-local"
        aria-label={`${label} time`}
        step={1}
        max="9999-12-31T23:59:59"
        onChange={() => onChange(entered())}
      />
    </label>
  );
}
