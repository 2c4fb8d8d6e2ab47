/** The fields of values as columns. The parameter `columns` of the URL lists them. */

import { useMemo } from "preact/hooks";
import { Json } from "../../components/code";
import { Picker } from "../../components/picker";
import { isJsonNumber, stringify } from "../../lib/json";
import { joinList, splitList } from "../../lib/names";
import type { DecodedRecord } from "../../lib/responses";
import { setParams, useRoute } from "../../lib/router";
import { countFields, defaultColumns, fieldOf, objectOf, titleOf } from "./fields";

/** The default does not change after this many records, so columns stay in place while new records arrive. */
const SAMPLE_RECORDS = 50;
const CELL_CHARACTERS = 240;

export interface FieldColumn {
  path: string;
  title: string;
  isNumeric: boolean;
}

export function useColumns(records: DecodedRecord[]): FieldColumn[] {
  const { columns } = useRoute().params;
  const defaults = useMemo(() => defaultColumns(records), [Math.min(records.length, SAMPLE_RECORDS)]);
  return (columns ? splitList(columns) : defaults).map((path) => {
    const values = records.map((record) => fieldOf(objectOf(record) ?? {}, path)).filter((value) => value != null);
    return { path, title: titleOf(path), isNumeric: values.length > 0 && values.every(isJsonNumber) };
  });
}

export function ColumnPicker({ records, columns }: { records: DecodedRecord[]; columns: FieldColumn[] }) {
  const chosen = columns.map(({ path }) => path);
  const counts = countFields(records);
  const found = [...counts.keys()];
  // An object that is null in some records is listed by its fields.
  const offered = found.filter((path) => counts.get(path) || !found.some((other) => other.startsWith(`${path}.`)));
  const paths = [...new Set([...offered, ...chosen])];
  const choose = (paths: string[]) => setParams({ columns: joinList(paths) });
  if (!paths.length) return null;
  return (
    <Picker
      label="Columns"
      summary={chosen.length ? `${chosen.length} of ${paths.length}` : "whole value"}
      options={paths.map((path) => [path, titleOf(path)])}
      chosen={chosen}
      onChange={choose}
    >
      <button onClick={() => choose([])}>Whole value</button>
      <button onClick={() => setParams({ columns: "" })}>Default</button>
    </Picker>
  );
}

/** A field that the record lacks has an empty cell. */
export function FieldCell({ object, column }: { object: object; column: FieldColumn }) {
  const value = fieldOf(object, column.path);
  const whole = typeof value === "string" ? value || '""' : value === undefined ? "" : stringify(value);
  const text = whole.slice(0, CELL_CHARACTERS);
  return (
    <td class={column.isNumeric ? "data cell numeric" : "data cell"} data-title={column.title} title={text}>
      {value === null ? <i class="muted">null</i> : typeof value === "string" ? text : text && <Json text={text} />}
    </td>
  );
}
