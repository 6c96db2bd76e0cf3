// The query that the address holds, and the addresses of records and downloads.
import { useLayoutEffect } from "preact/hooks";
import { apiUrl, go, link, useParam } from "../../address";
import type { ProtoFile, RecordFormat, RecordQuery, RecordStart } from "../../types";
import { type Stored, store, useStored } from "./stored";

export const STARTS = [["newest", "Latest"], ["oldest", "Earliest"], ["offset", "From an offset"], ["time", "From a time"], ["live", "Live"]] as const;

export const DECODERS: Record<RecordFormat, string> = {
  detect: "Auto-detect",
  schema: "Schema registry",
  json: "JSON",
  text: "Text",
  hex: "Hex",
  short: "Short (16 bits)",
  integer: "Integer (32 bits)",
  long: "Long (64 bits)",
  float: "Float (32 bits)",
  double: "Double (64 bits)",
  uuid: "UUID",
  message_pack: "MessagePack",
  protobuf: "Protobuf (.proto file)",
  connect_envelope: "Connect JSON envelope",
  consumer_offsets: "__consumer_offsets",
  transaction_state: "__transaction_state",
  share_group_state: "__share_group_state",
};

/** The parameters that the browser remembers for each topic. */
const REMEMBERED = { key: "detect", value: "detect", headers: "detect", key_message: "", value_message: "", columns: "" };
const USUAL = { from: "newest", at: "", partition: "", by: "text", filter: "", ...REMEMBERED, uncommitted: "", page: "" };

/** The parameters of the address. */
export type View = typeof USUAL;

/** The parameters among `usual` that have another value in the view. */
const changesOf = (view: View, usual: Partial<View>): [string, string][] =>
  Object.entries(view).filter(([name, value]) => Object.hasOwn(usual, name) && value !== usual[name as keyof View]);

/** An address without decoders and columns gets the remembered ones. */
export function useView(topic: string): View {
  const [record] = useParam("record");
  const stored = useStored("view", topic);
  const given = new URLSearchParams(location.search);
  const remembered = Object.keys(REMEMBERED).some((name) => given.has(name)) ? {} : stored;
  const view = Object.fromEntries(Object.entries(USUAL).map(([name, usual]) => [name, given.get(name) ?? remembered[name] ?? usual])) as View;
  const isIncomplete = changesOf(view, REMEMBERED).some(([name]) => !given.has(name));
  useLayoutEffect(() => {
    if (isIncomplete) go(address(topic, view, record), true);
  }, [isIncomplete, topic, location.search]);
  return view;
}

/** The address of a view, also with one record open. */
export function address(topic: string, view: View, record?: string): string {
  const search = new URLSearchParams([...changesOf(view, USUAL), ...(record ? [["record", record]] : [])]).toString();
  return link("topics", topic) + (search && `?${search}`);
}

/** Goes to another view. The browser remembers only the user's own choices, not those of a shared address. */
export function show(topic: string, from: View, to: View): void {
  const [before, after] = [changesOf(from, REMEMBERED), changesOf(to, REMEMBERED)];
  if (JSON.stringify(before) !== JSON.stringify(after)) store("view", topic, Object.fromEntries(after));
  go(address(topic, to));
}

/** The shortest address that shows a record with the same decoders. */
export const shareAddress = (topic: string, view: View, record: string): string =>
  location.origin + address(topic, { ...USUAL, ...Object.fromEntries(changesOf(view, REMEMBERED)), columns: "", uncommitted: view.uncommitted }, record);

export const protoFiles = (files: Stored): ProtoFile[] => Object.entries(files).map(([name, text]) => ({ name, text }));

export const usesProtobuf = (view: View): boolean => view.key === "protobuf" || view.value === "protobuf";

export function queryOf(topic: string, view: View, files: Stored): RecordQuery {
  const starts: Record<string, RecordStart> = { oldest: "oldest", offset: { offset: view.at || "0" }, time: { time: view.at || "0" } };
  const format = (name: string): RecordFormat => (Object.hasOwn(DECODERS, name) ? (name as RecordFormat) : "detect");
  return {
    topic,
    partition: /^\d{1,9}$/.test(view.partition) ? Number(view.partition) : null,
    start: starts[view.from] ?? "newest",
    cursor: (view.from !== "live" && view.page) || null,
    is_committed_only: !view.uncommitted,
    filter: !view.filter ? null : view.by === "sql" ? { sql: view.filter } : { text: view.filter },
    formats: { key: format(view.key), value: format(view.value), headers: format(view.headers) },
    protobuf: usesProtobuf(view) ? { files: protoFiles(files), key: view.key_message, value: view.value_message } : undefined,
    columns: view.columns ? [...new Set(view.columns.split(",").filter(Boolean))].slice(0, COLUMNS_MAX) : undefined,
  };
}

/** As in the server. */
export const COLUMNS_MAX = 20;

/** The query for the record `PARTITION-OFFSET`. */
export function queryOfRecord(query: RecordQuery, record: string): RecordQuery {
  const [, partition, offset] = /^(\d+)-(\d+)$/.exec(record) ?? [];
  return { ...query, partition: null, filter: null, columns: undefined, start: "oldest", cursor: offset ? `${partition}:${offset}-${BigInt(offset) + 1n}` : record };
}

export type DownloadKind = "jsonl" | "csv" | "key" | "value";

export const downloadUrl = (query: RecordQuery, kind: DownloadKind): string =>
  `${apiUrl("records/download")}?${new URLSearchParams({ kind, query: JSON.stringify({ ...query, protobuf: undefined, columns: undefined }) })}`;
