// The controls above the records. A choice counts at once, and a typed text counts with Enter or Search.
import type { JSX } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { ZONE, time } from "../../format";
import { Check, Choice, Field } from "../../ui/fields";
import { Decoders, ProtoFiles } from "./decoders";
import { SavedFilters } from "./filters";
import { STARTS, type View } from "./query";

const HOUR_MS = 3_600_000;

/** The milliseconds of a typed time, or NaN. `Date` alone would take 31 February for 3 March. */
function parseTime(text: string): number {
  const typed = text.trim().replace(/^([\d-]+)$/, "$1 00:00").replace(" ", "T");
  const day = /^\d{4}-\d\d-\d\d/.exec(typed)?.[0];
  const midnight = new Date(`${day}T00:00Z`);
  return day && midnight.toJSON()?.startsWith(day) ? new Date(typed).getTime() : NaN;
}

export const partitionOptions = (partitions: number, none: string): [string, string][] => [
  ["", none],
  ...Array.from({ length: partitions }, (_, index): [string, string] => [String(index), String(index)]),
];

export function Controls({ topic, view, partitions, apply }: { topic: string; view: View; partitions: number; apply: (view: View) => void }): JSX.Element {
  const shownAt = view.from === "time" ? time(view.at || "0") : view.at;
  const [filter, setFilter] = useState(view.filter);
  const [at, setAt] = useState(shownAt);
  const [error, setError] = useState<string>();
  const hasFormats = !!view.uncommitted || [view.key, view.value, view.headers].some((it) => it !== "detect");
  const [isOpen, setOpen] = useState(hasFormats);
  useLayoutEffect(() => setFilter(view.filter), [view.filter]);
  useLayoutEffect(() => setAt(shownAt), [shownAt]);
  const change = (changes: Partial<View>): void => {
    const typed = view.from === "time" ? String(parseTime(at)) : at.trim();
    const next = { ...view, filter, at: typed, page: "", ...changes };
    const isWrong = !/^\d{0,19}$/.test(next.at);
    setError(!isWrong ? undefined : view.from === "time" ? "Enter a date that exists, in the format 2030-01-31 14:30." : "Enter a whole number.");
    if (!isWrong) apply(next);
  };
  const start = (from: string): void => change({ from, at: from === "time" ? String(Math.floor(Date.now() / 1000) * 1000 - HOUR_MS) : from === "offset" ? "0" : "" });
  const submit = (event: Event): void => {
    event.preventDefault();
    change({});
  };
  // A newly typed filter or place counts too, and it begins at the first page.
  const page = filter === view.filter && at === shownAt ? view.page : "";
  const decode = (changes: Partial<View>): void => change({ ...changes, page });
  const load = (saved: Pick<View, "by" | "filter">): void => {
    setFilter(saved.filter);
    change(saved);
  };
  const isSql = view.by === "sql";
  return (
    <>
      <form class="stack" role="search" aria-label="Records" onSubmit={submit}>
        <div class="record-controls">
          <Choice label="Show" value={view.from} set={start} options={STARTS} />
          {view.from === "offset" && <Field label="Offset" value={at} set={setAt} error={error} />}
          {view.from === "time" && <Field label={`Time (${ZONE})`} value={at} set={setAt} error={error} />}
          <Choice label="Partition" value={view.partition} set={(partition) => change({ partition })} options={partitionOptions(partitions, "All")} />
          <Choice label="Filter by" value={view.by} set={(by) => change({ by, filter: "" })} options={[["text", "Text"], ["sql", "SQL"]]} />
          <div class="record-filter">
            <Field label={isSql ? "Condition" : "Text to find"} value={filter} set={setFilter} placeholder={isSql ? "total > 100 AND address->city = 'Oslo'" : "In keys, values and headers. Case-sensitive."} />
          </div>
          <button type="submit" class="primary">Search</button>
          <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>Options</button>
        </div>
        {isSql && (
          <small class="muted">
            Use the value's fields, such as <code>{"items[1]->sku"}</code>, and <code>key</code>, <code>value</code>, <code>headers['name']</code>, <code>partition</code>, <code>offset</code> and <code>timestamp</code>.
          </small>
        )}
        {isOpen && (
          <div class="record-controls">
            <Decoders view={view} change={decode} />
            <Check label="Committed records only" value={!view.uncommitted} set={(is) => change({ uncommitted: is ? "" : "true" })} />
          </div>
        )}
        {isOpen && <ProtoFiles topic={topic} view={view} change={decode} />}
      </form>
      <SavedFilters topic={topic} current={{ by: view.by, filter }} apply={load} />
    </>
  );
}
