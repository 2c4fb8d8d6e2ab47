import type { Long } from "./json";

export const UNKNOWN = "–";
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const TIME_UNITS_MS: Record<string, number> = { second: 1000, minute: 60_000, hour: 3_600_000, day: 86_400_000 };
const LONG_MAX = "9223372036854775807";
const compactFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (value: Long | null | undefined) => value?.toLocaleString("en-US") ?? UNKNOWN;

export const counted = (value: Long, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

export const compact = (value: Long) => compactFormat.format(value);

export const rate = (perSecond: number) => `${compact(Math.round(perSecond * 10) / 10)}/s`;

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

/** Formats at least a second in the largest unit that fits, as `7 days` or `≈ 1.02 minutes`. */
function duration(ms: number): string {
  const [unit, unitMs] = Object.entries(TIME_UNITS_MS).findLast(([, unitMs]) => unitMs <= ms)!;
  const hundredths = Math.round((ms * 100) / unitMs);
  return `${hundredths * unitMs === ms * 100 ? "" : "≈ "}${counted(hundredths / 100, unit)}`;
}

/** Returns a setting's value in a readable unit, if its name has a unit and a larger one fits. */
export function inUnits(name: string, value: string): string {
  if (/^(log\.)?local\.retention\.(ms|bytes)$/.test(name) && value === "-2") return "same as the total retention";
  if (/^(log\.)?(local\.)?retention\.(ms|minutes|hours|bytes)$/.test(name) && value === "-1") return "unlimited";
  if (value === LONG_MAX) return "unlimited";
  if (!/^\d+$/.test(value)) return "";
  const unit = name.match(/\.(ms|second|minute|hour)s?$/)?.[1];
  const isRate = /\.bytes\.per\.second$|\.throttled\.rate$/.test(name);
  if (isRate || /\bbytes\b|\.buffer\.size$/.test(name))
    return +value < 1024 ? "" : bytes(+value) + (isRate ? "/s" : "");
  if (!unit || name.endsWith(".per.second")) return "";
  const unitMs = TIME_UNITS_MS[unit] ?? 1;
  const hasLargerUnit = Object.values(TIME_UNITS_MS).some((larger) => larger > unitMs && larger <= +value * unitMs);
  return hasLargerUnit ? duration(+value * unitMs) : "";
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
