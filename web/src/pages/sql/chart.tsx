/** A result as a chart, with the choice of its axes. */

import { useMemo } from "preact/hooks";
import { OptionList } from "../../components/fields";
import { Picker } from "../../components/picker";
import { escapeName, joinList, splitList } from "../../lib/names";
import type { ResultColumn } from "./columns";
import { Plot } from "./plot";
import type { Row, Rows } from "./run";
import { type Axes, defaultSplit, defaultX, defaultY, drawingOf, type Shape } from "./series";

/** Lists of escaped names. Without one, or if the result lacks its columns, the default applies. */
export interface Choice {
  x?: string;
  y?: string;
  split?: string;
}

interface ChartProps {
  result: Rows;
  columns: ResultColumn[];
  shape: Shape;
  choice: Choice;
  onChoose: (choice: Choice) => void;
}

const NONE = joinList([]);
const idOf = (column?: ResultColumn) => (column ? escapeName(column.name) : NONE);
const optionsOf = (columns: ResultColumn[]) => columns.map((column) => [idOf(column), column.name] as const);

function axesOf(columns: ResultColumn[], rows: Row[], choice: Choice): Axes {
  function chosen(list: string | undefined, candidates: ResultColumn[]): ResultColumn[] | undefined {
    const found = candidates.filter((column) => splitList(list ?? "").includes(idOf(column)));
    return found.length || list === NONE ? found : undefined;
  }
  const numbers = columns.filter(({ kind }) => kind === "number");
  const [x] = chosen(choice.x, columns) ?? [defaultX(columns)];
  const [split] = chosen(choice.split, columns) ?? [defaultSplit(columns, rows, x)];
  return { x, split, y: chosen(choice.y, numbers) ?? defaultY(columns, rows, { x, split }) };
}

export function ResultChart({ result: { rows, isPush }, columns, shape, choice, onChoose }: ChartProps) {
  const [{ x, y, split }, drawing] = useMemo(() => {
    const axes = axesOf(columns, rows, choice);
    return [axes, drawingOf(rows, axes, shape, isPush)] as const;
  }, [columns, shape, choice.x, choice.y, choice.split]);
  const numbers = columns.filter(({ kind }) => kind === "number");
  if (!rows.length) return <p class="empty">No rows.</p>;
  if (!numbers.length) return <p class="empty">A chart needs a column of numbers. Add COUNT(*), or CAST a column.</p>;
  const names = y.map(({ name }) => name).join(", ");
  const zone = x?.kind === "time" && shape === "line" ? " (UTC)" : "";
  const select = (label: string, axis: "x" | "split", column: ResultColumn | undefined, none: string) => (
    <label class="inline">
      {label}
      <select
        aria-label={label}
        value={idOf(column)}
        onChange={({ currentTarget }) => onChoose({ [axis]: currentTarget.value })}
      >
        <OptionList options={[[NONE, none], ...optionsOf(columns)]} />
      </select>
    </label>
  );
  return (
    <>
      <div class="toolbar status">
        {select("X axis", "x", x, "Row number")}
        <Picker
          label="Y axis"
          summary={names || "none"}
          options={optionsOf(numbers)}
          chosen={y.map(idOf)}
          onChange={(ids) => onChoose({ y: joinList(ids) })}
        />
        {select("Split by", "split", split, "Nothing")}
      </div>
      {y.length && drawing.positions.length ? (
        <Plot drawing={drawing} shape={shape} title={`${names} by ${x?.name ?? "row"}${zone}`} />
      ) : (
        <p class="empty">{y.length ? "Nothing to draw." : "Choose a column for the Y axis."}</p>
      )}
      {drawing.omissions.length > 0 && <p class="toolbar status">{drawing.omissions.join(" ")}</p>}
    </>
  );
}
