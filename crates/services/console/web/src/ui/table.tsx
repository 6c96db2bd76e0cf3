// A table that sorts, searches and pages. The address holds all three, under the table's name.
import type { ComponentChildren, JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useParam } from "../address";
import { count } from "../format";
import { Empty } from "./states";

const PAGE_ROWS = 50;
const collator = new Intl.Collator("en", { numeric: true });

export interface Column<T> {
  title: string;
  /** The value to sort by and to search in. Without `cell` the table shows it. */
  value?: (row: T) => string | number | null | undefined;
  cell?: (row: T) => ComponentChildren;
  numeric?: boolean;
}

interface Props<T> {
  /** The rows in the plural, such as "topics". */
  name: string;
  rows: readonly T[];
  columns: Column<T>[];
  /** A key for each row. A row that has a dialog needs it. */
  id?: (row: T) => string | number;
  /** The next step when there is no row. */
  empty: ComponentChildren;
  /** Adds a search field, and further controls beside it. */
  search?: boolean | JSX.Element;
}

export function Table<T>({ name, rows, columns, id, empty, search }: Props<T>): JSX.Element {
  const [text, setText] = useParam(`${name}.search`);
  const [sort, setSort] = useParam(`${name}.sort`);
  const [wanted, setPage] = useParam(`${name}.page`, "1");
  const shown = useMemo(() => {
    const needle = text.toLowerCase();
    const has = (row: T): boolean =>
      columns.some((it) => !it.numeric && String(it.value?.(row) ?? "").toLowerCase().includes(needle));
    const found = needle ? rows.filter(has) : rows;
    const value = columns.find((it) => it.title === sort.replace(/^-/, ""))?.value;
    const sign = sort.startsWith("-") ? -1 : 1;
    if (!value) return found;
    return found.toSorted((one, other) => {
      const [a, b] = [value(one) ?? -1, value(other) ?? -1];
      return sign * (typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b)));
    });
  }, [rows, text, sort]);
  const pages = Math.max(1, Math.ceil(shown.length / PAGE_ROWS));
  const page = Math.min(Math.max(parseInt(wanted) || 1, 1), pages);
  const heading = ({ title, value, numeric }: Column<T>): JSX.Element => {
    const [first, second] = numeric ? [`-${title}`, title] : [title, `-${title}`];
    const order = sort === title ? "ascending" : sort === `-${title}` ? "descending" : undefined;
    return (
      <th key={title} class={numeric ? "numeric" : ""} aria-sort={order}>
        {value ? <button type="button" onClick={() => setSort(sort === first ? second : first)}>{title}</button> : title}
      </th>
    );
  };
  const find = (text: string): void => {
    setPage("1");
    setText(text);
  };
  return (
    <div class="stack">
      {search && (
        <div class="row">
          <input type="search" aria-label={`Search ${name}`} placeholder={`Search ${name}`} value={text} onInput={(event) => find(event.currentTarget.value)} />
          {search}
        </div>
      )}
      {shown.length === 0 ? (
        <Empty title={`No ${name}${rows.length ? " match" : ""}`}>{rows.length ? "Change or clear the search." : empty}</Empty>
      ) : (
        <div class="table" tabIndex={0} role="group" aria-label={`Table of ${name}`}>
          <table aria-label={name}>
            <thead>
              <tr>{columns.map(heading)}</tr>
            </thead>
            <tbody>
              {shown.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS).map((row, index) => (
                <tr key={id?.(row) ?? index}>
                  {columns.map(({ title, value, cell, numeric }) => (
                    <td key={title} class={numeric ? "numeric" : ""}>{(cell ?? value)?.(row) ?? "–"}</td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {pages > 1 && (
        <div class="row muted">
          <button type="button" disabled={page === 1} onClick={() => setPage(String(page - 1))}>Previous</button>
          <button type="button" disabled={page === pages} onClick={() => setPage(String(page + 1))}>Next</button>
          Page {page} of {count(pages)} · {count(shown.length)} {name}
        </div>
      )}
    </div>
  );
}
