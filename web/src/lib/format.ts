import type { Long } from "./json";

export const UNKNOWN = "–";
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const compactFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (value: Long | null | undefined) => value?.toLocaleString("en-US") ?? UNKNOWN;

/** For a number whose absence must not be read as "none". */
export const countOrUnknown = (value: Long | null) => (value === null ? "unknown" : count(value));

export const counted = (value: Long, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** Joins the first names, and counts the others. */
export function someNames(names: string[], shown = 10): string {
  const first = names.slice(0, shown).join(", ");
  return names.length > shown ? `${first} and ${count(names.length - shown)} more` : first;
}

export const compact = (value: Long) => compactFormat.format(value);

export const rate = (perSecond: number | null) =>
  perSecond === null ? UNKNOWN : `${compact(Math.round(perSecond * 10) / 10)}/s`;

export function bytes(value: Long | null | undefined): string {
  if (value == null) return UNKNOWN;
  const power = Math.min(Math.floor(Math.log2(Math.max(1, Number(value))) / 10), BYTE_UNITS.length - 1);
  return `${+(Number(value) / 1024 ** power).toFixed(power ? 1 : 0)} ${BYTE_UNITS[power]}`;
}

export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Formats a timestamp in the browser's time zone, as `2026-01-31 23:59:59.123`. */
export function time(timestampMs: Long): string {
  const date = new Date(Number(timestampMs));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return timestampMs < 0 || Number.isNaN(local.getTime())
    ? String(timestampMs)
    : local.toISOString().replace("T", " ").slice(0, -1);
}

/** Returns the offset of the browser's time zone at a timestamp, as `+01:00`; nothing if `time` shows a number. */
export function utcOffset(timestampMs: Long): string {
  const minutes = -new Date(Number(timestampMs)).getTimezoneOffset();
  if (timestampMs < 0 || Number.isNaN(minutes)) return "";
  return (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}

export const sum = (values: Long[]) => values.reduce<bigint>((total, value) => total + BigInt(value), 0n);

/** Splits lines of `name=value`. */
export function pairs(text = ""): [string, string][] {
  return text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`Expected name=value, not: ${line}`);
      return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
    });
}
