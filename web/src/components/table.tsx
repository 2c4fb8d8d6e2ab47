/** Tables. Those of a page keep their filter, order and page number in the URL. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Params, useQuery, withParams } from "../lib/api";
import { count } from "../lib/format";
import type { Listing } from "../lib/responses";
import { setParams, useRoute } from "../lib/router";
import { Card, Loaded } from "./layout";

const PAGE_ROWS = 50;

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  numeric?: boolean;
  /** The field by which the server sorts. */
  sort?: string;
}

interface TableProps<Row> {
  columns: Column<Row>[];
  empty?: string;
  /** Identifies a row, so that it keeps the focus and its open dialog when the rows are reloaded. */
  rowKey?: (row: Row) => string;
}

function Rows<Row>({ columns, rows, empty, rowKey, sort }: TableProps<Row> & { rows: Row[]; sort?: string }) {
  if (!rows.length) return <p class="empty">{empty ?? "None."}</p>;
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <Heading column={column} sort={sort} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={rowKey?.(row) ?? index}>
              {columns.map((column) => (
                <td class={column.numeric ? "numeric" : undefined}>{column.cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Heading<Row>({ column, sort }: { column: Column<Row>; sort?: string }) {
  const [ascending, descending] = [column.sort, `-${column.sort}`];
  const isSortable = sort !== undefined && column.sort !== undefined;
  const order = !isSortable
    ? undefined
    : sort === ascending
      ? "ascending"
      : sort === descending
        ? "descending"
        : undefined;
  const next = order === "ascending" || (!order && column.numeric) ? descending : ascending;
  return (
    <th scope="col" class={column.numeric ? "numeric" : undefined} aria-sort={order}>
      {isSortable ? <button onClick={() => setParams({ sort: next, page: "" })}>{column.title}</button> : column.title}
    </th>
  );
}

function Pager({ page, total, onPage }: { page: number; total: number; onPage: (page: number) => void }) {
  if (page === 1 && total <= PAGE_ROWS) return null;
  return (
    <footer class="toolbar">
      <span class="muted grow">
        {count(Math.min(total, (page - 1) * PAGE_ROWS + 1))}–{count(Math.min(total, page * PAGE_ROWS))} of{" "}
        {count(total)}
      </span>
      <button type="button" disabled={page === 1} onClick={() => onPage(page - 1)}>
        Previous
      </button>
      <button type="button" disabled={page * PAGE_ROWS >= total} onClick={() => onPage(page + 1)}>
        Next
      </button>
    </footer>
  );
}

const pageOf = <Row,>(rows: Row[], page: number) => rows.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);

const pageNumber = (text?: string) => Math.max(1, Math.floor(Number(text)) || 1);

/** A table of given rows, within a card or a dialog. */
export function Table<Row>({ rows, ...table }: TableProps<Row> & { rows: Row[] }) {
  const [wanted, setPage] = useState(1);
  const page = Math.min(wanted, Math.ceil(rows.length / PAGE_ROWS) || 1);
  return (
    <>
      <Rows {...table} rows={pageOf(rows, page)} />
      <Pager page={page} total={rows.length} onPage={setPage} />
    </>
  );
}

interface ListProps<Row> extends TableProps<Row> {
  /** Further filters. */
  children?: ComponentChildren;
}

function FilterBar({ children }: { children?: ComponentChildren }) {
  const { params } = useRoute();
  return (
    <div class="toolbar">
      <input
        type="search"
        class="filter"
        aria-label="Filter"
        placeholder="Filter"
        value={params.q ?? ""}
        onInput={(event) => setParams({ q: event.currentTarget.value, page: "" })}
      />
      {children}
    </div>
  );
}

/** A list that the browser filters by the `text` of its rows. */
export function LocalList<Row>({
  rows,
  text,
  children,
  ...table
}: ListProps<Row> & { rows: Row[]; text: (row: Row) => string }) {
  const { params } = useRoute();
  const [page, needle] = [pageNumber(params.page), params.q?.toLowerCase() ?? ""];
  const matching = rows.filter((row) => text(row).toLowerCase().includes(needle));
  return (
    <Card>
      <FilterBar>{children}</FilterBar>
      <Rows rowKey={text} {...table} rows={pageOf(matching, page)} empty={needle ? "Nothing matches." : table.empty} />
      <Pager page={page} total={matching.length} onPage={(next) => setParams({ page: next })} />
    </Card>
  );
}

/** A list that the server filters, sorts and pages. */
export function ServerList<Row>({
  source,
  filters,
  children,
  ...table
}: ListProps<Row> & { source: string; filters?: Params }) {
  const { q, sort = "", page: pageText } = useRoute().params;
  const page = pageNumber(pageText);
  const query = useQuery<Listing<Row>>(withParams(source, { ...filters, q, sort, page, size: PAGE_ROWS }));
  return (
    <Card>
      <FilterBar>{children}</FilterBar>
      <Loaded query={query}>
        {({ rows, total }) => (
          <>
            <Rows {...table} rows={rows} sort={sort} empty={q ? "Nothing matches." : table.empty} />
            <Pager page={page} total={total} onPage={(next) => setParams({ page: next })} />
          </>
        )}
      </Loaded>
    </Card>
  );
}
