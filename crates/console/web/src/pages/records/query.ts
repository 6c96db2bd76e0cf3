// The question that the address holds, and the addresses of records and downloads.
import { apiUrl, go, link, useParam } from "../../address";
import type { RecordFormat, RecordQuery, RecordStart } from "../../types";

export const STARTS = [["newest", "Newest"], ["oldest", "Oldest"], ["offset", "From an offset"], ["time", "From a time"], ["live", "Live"]] as const;
export const FORMATS = [["detect", "Detect"], ["schema", "Avro, Protobuf, JSON Schema"], ["json", "JSON"], ["text", "Text"], ["hex", "Hex"]] as const;

const USUAL = { from: "newest", at: "", partition: "", by: "text", filter: "", key: "detect", value: "detect", headers: "detect", uncommitted: "", page: "" };

/** The parameters of the address. */
export type View = typeof USUAL;

export function useView(): View {
  useParam("from");
  const given = new URLSearchParams(location.search);
  return Object.fromEntries(Object.entries(USUAL).map(([name, usual]) => [name, given.get(name) ?? usual])) as View;
}

/** The address of a view, also with one record open. */
export function address(topic: string, view: View, record?: string): string {
  const changed = Object.entries(view).filter(([name, value]) => value !== USUAL[name as keyof View]);
  const search = new URLSearchParams(record ? [...changed, ["record", record]] : changed).toString();
  return link("topics", topic) + (search && `?${search}`);
}

export const show = (topic: string, view: View): void => go(address(topic, view));

/** The shortest address that shows a record in the same formats. */
export const shareAddress = (topic: string, { key, value, headers, uncommitted }: View, record: string): string =>
  location.origin + address(topic, { ...USUAL, key, value, headers, uncommitted }, record);

export function queryOf(topic: string, view: View): RecordQuery {
  const starts: Record<string, RecordStart> = { oldest: "oldest", offset: { offset: view.at || "0" }, time: { time: view.at || "0" } };
  const format = (name: string): RecordFormat => FORMATS.find(([it]) => it === name)?.[0] ?? "detect";
  return {
    topic,
    partition: /^\d{1,9}$/.test(view.partition) ? Number(view.partition) : null,
    start: starts[view.from] ?? "newest",
    cursor: (view.from !== "live" && view.page) || null,
    is_committed_only: !view.uncommitted,
    filter: !view.filter ? null : view.by === "sql" ? { sql: view.filter } : { text: view.filter },
    formats: { key: format(view.key), value: format(view.value), headers: format(view.headers) },
  };
}

/** The query for the record `PARTITION-OFFSET`. */
export function queryOfRecord(query: RecordQuery, record: string): RecordQuery {
  const [, partition, offset] = /^(\d+)-(\d+)$/.exec(record) ?? [];
  return { ...query, partition: null, filter: null, start: "oldest", cursor: offset ? `${partition}:${offset}-${BigInt(offset) + 1n}` : record };
}

export const download = (query: RecordQuery, kind: "jsonl" | "csv" | "key" | "value"): string =>
  `${apiUrl("records/download")}?${new URLSearchParams({ kind, query: JSON.stringify(query) })}`;
