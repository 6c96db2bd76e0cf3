// The outcome of each statement. One of them shows its rows.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { count, counted } from "../../format";
import type { SqlColumn, SqlRow } from "../../types";
import { Badge } from "../../ui/layout";
import { Empty, Problem } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import type { Chosen } from "./editor";
import type { Result, Run } from "./run";

/** A longer cell opens on a click. */
const CELL_CHARS_MAX = 160;
/** A wider result would be slow to draw four times a second. */
const COLUMNS_MAX = 100;

export function Results({ run, show }: { run?: Run; show: (line: number, column: number) => void }): JSX.Element {
  const [picked, setPicked] = useState<{ of: Chosen; index: number }>();
  if (!run || run.confirm !== undefined) {
    return <Empty title="No results yet">Write a statement and run it, or choose one below a stream, a table or a query.</Empty>;
  }
  const { results, refusal, error } = run;
  const shown = picked?.of === run.chosen ? picked.index : results.findLastIndex((it) => it.columns);
  const state = (result: Result): JSX.Element => {
    if (result !== results.at(-1)) return <Badge>Done</Badge>;
    if (refusal || error) return <Badge tone="bad">Failed</Badge>;
    if (run.isRunning) return <Badge tone="good">{result.isLive ? "Live" : "Running"}</Badge>;
    return run.isStopped ? <Badge tone="warn">Stopped</Badge> : <Badge>Done</Badge>;
  };
  const { line, column = 1 } = refusal ?? {};
  return (
    <section class="stack results" aria-label="Results">
      {error && <Problem error={error} />}
      {refusal && (
        <div class="notice bad" role="alert">
          <strong>{refusal.message}</strong>
          {line && <button type="button" onClick={() => show(line, column)}>Go to line {line}, column {column}</button>}
        </div>
      )}
      {run.isRunning && !results.length && <div class="loading" role="status">Loading…</div>}
      {results.map((result, index) => (
        <div key={index} class="stack result">
          <header class="row">
            <span role="status">{state(result)}</span>
            <code>{result.words}</code>
            {result.columns && index !== shown && <button type="button" onClick={() => setPicked({ of: run.chosen, index })}>Show {counted(result.rows.length, "row")}</button>}
          </header>
          {result.said.length > 0 && <pre>{result.said.join("\n")}</pre>}
          {result.columns && index === shown && <Rows of={result} columns={result.columns} waits={run.isRunning && result === results.at(-1)} />}
        </div>
      ))}
    </section>
  );
}

function summary({ rows, count: all, isLive, isCut }: Result, columns: SqlColumn[]): string {
  const key = columns.filter((it) => it.is_key).map((it) => it.name).join(", ");
  const wide = columns.length > COLUMNS_MAX ? ` Only the first ${COLUMNS_MAX} columns are shown.` : "";
  if (key) return `${counted(rows.length, "row")} by ${key}, after ${counted(all, "change")}.${isCut ? " Rows that changed earlier are left out." : ""}${wide}`;
  if (isLive) return `${isCut ? `The newest ${count(rows.length)} of ` : ""}${counted(all, "row")}, the newest first.${wide}`;
  return (isCut ? `Only the first ${count(rows.length)} rows are shown. The command line prints all.` : `${counted(all, "row")}.`) + wide;
}

function Rows({ of, columns, waits }: { of: Result; columns: SqlColumn[]; waits: boolean }): JSX.Element {
  const rows = useMemo(() => (of.isLive && !columns.some((it) => it.is_key) ? of.rows.toReversed() : of.rows), [of.rows]);
  const shown = columns.slice(0, COLUMNS_MAX).map(({ name, kind }, at): Column<SqlRow> => {
    const numeric = /^(INTEGER|BIGINT|DOUBLE|DECIMAL)/.test(kind);
    // Only the order uses the rounded number.
    const value = ({ cells }: SqlRow): string | number | null | undefined => (numeric && cells[at] ? Number(cells[at]) : cells[at]);
    return { title: name, numeric, value, cell: (row) => <Cell text={row.cells[at] ?? null} isDeleted={row.is_deleted} /> };
  });
  const empty = waits ? "Waiting for records. To see existing ones, set “Read from” to Earliest." : "The statement returned no rows.";
  return (
    <>
      {rows.length > 0 && <p class="muted">{summary(of, columns)}{columns.some((it) => it.kind.includes("TIMESTAMP")) && " Timestamps are in UTC."}</p>}
      <Table name="rows" rows={rows} columns={shown} id={(row) => row.id} empty={empty} />
    </>
  );
}

function Cell({ text, isDeleted }: { text: string | null; isDeleted: boolean }): JSX.Element {
  if (text === null) return <em class="muted">{isDeleted ? "deleted" : "null"}</em>;
  if (text.length <= CELL_CHARS_MAX) return <span class={text.length > 40 ? "long" : "short"}>{text}</span>;
  return <details class="long"><summary>{text.slice(0, CELL_CHARS_MAX / 2)}…</summary><pre>{text}</pre></details>;
}
