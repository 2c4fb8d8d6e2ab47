/** The fields of the values that are JSON objects. A path such as `customer.city` has escaped names. */

import { isJsonObject, parseVerbatim } from "../../lib/json";
import { escapeName, unescapeName } from "../../lib/names";
import type { DecodedRecord } from "../../lib/responses";

const DEPTH_MAX = 6;
const FIELDS_MAX = 300;
const DEFAULT_COLUMNS_MAX = 8;

const parsed = new WeakMap<DecodedRecord, object | undefined>();

/** Returns the value of a record if it is a whole JSON object. */
export function objectOf(record: DecodedRecord): object | undefined {
  if (!parsed.has(record)) parsed.set(record, parseObject(record));
  return parsed.get(record);
}

function parseObject({ value }: DecodedRecord): object | undefined {
  if (value?.form !== "json" || value.cut) return undefined;
  try {
    const content = parseVerbatim(value.text);
    return isJsonObject(content) ? content : undefined;
  } catch {
    return undefined;
  }
}

const namesOf = (path: string) => path.split(".").map(unescapeName);

/** A name with a dot is quoted, so that it differs from a nested field. */
export const titleOf = (path: string) =>
  namesOf(path)
    .map((name) => (name && !name.includes(".") ? name : JSON.stringify(name)))
    .join(".");

/** Returns undefined if the object lacks the field. */
export function fieldOf(object: object, path: string): unknown {
  let value: unknown = object;
  for (const name of namesOf(path)) {
    if (!isJsonObject(value) || !Object.hasOwn(value, name)) return undefined;
    value = value[name];
  }
  return value;
}

/** Returns the innermost fields in the order of their first appearance, each with its number of non-null values. */
export function countFields(records: DecodedRecord[]): Map<string, number> {
  const counts = new Map<string, number>();
  function visit(object: object, prefix: string, depth: number) {
    for (const [name, value] of Object.entries(object)) {
      const path = prefix + escapeName(name);
      if (isJsonObject(value) && depth < DEPTH_MAX) visit(value, `${path}.`, depth + 1);
      else if (counts.has(path) || counts.size < FIELDS_MAX) {
        counts.set(path, (counts.get(path) ?? 0) + (value === null ? 0 : 1));
      }
    }
  }
  for (const record of records) visit(objectOf(record) ?? {}, "", 1);
  return counts;
}

/** Returns the most frequent fields, or none unless most values have one of them. */
export function defaultColumns(records: DecodedRecord[]): string[] {
  const counts = countFields(records);
  // Connect's JsonConverter puts the schema before the payload of each record.
  const hasEnvelope = counts.has("schema.type") && counts.has("schema.fields");
  const paths = [...counts.keys()].filter((path) => counts.get(path) && !(hasEnvelope && path.startsWith("schema.")));
  const frequent = paths.toSorted((a, b) => counts.get(b)! - counts.get(a)!).slice(0, DEFAULT_COLUMNS_MAX);
  const values = records.filter((record) => record.value);
  const covered = values.filter((record) => frequent.some((path) => fieldOf(objectOf(record) ?? {}, path) != null));
  return covered.length * 2 > values.length ? paths.filter((path) => frequent.includes(path)) : [];
}
