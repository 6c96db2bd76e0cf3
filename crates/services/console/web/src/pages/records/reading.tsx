// A page of records, and the live view. Each belongs to one query, and leaving it ends the work in the server.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { link } from "../../address";
import { type Failed, failed, stream } from "../../api";
import { count, counted } from "../../format";
import type { RecordPage, RecordQuery, RecordRow, RecordTally, Streams } from "../../types";
import { Badge } from "../../ui/layout";
import { Empty, Problem } from "../../ui/states";
import { Columns } from "./columns";
import { Download } from "./download";
import { Doubts, Rows, readText } from "./list";
import { type Selection, idOf } from "./resend";

const LIVE_ROWS_MAX = 100;

interface Props {
  query: RecordQuery;
  addressOf: (record: string) => string;
  retry: () => void;
  selection?: Selection;
  setColumns: (columns: string[]) => void;
}

type Run = { phase: "running" | "done" | "cancelled"; error?: Failed; cancel: () => void };

function useStream<N extends "records" | "records/live">(name: N, query: RecordQuery, take: (item: Streams[N]["output"]) => void): Run {
  const [running] = useState(() => new AbortController());
  const [state, setState] = useState<Omit<Run, "cancel">>({ phase: "running" });
  useEffect(() => {
    const read = async (): Promise<void> => {
      for await (const item of stream<N>(name, query, running.signal)) take(item);
    };
    read().then(
      () => setState({ phase: running.signal.aborted ? "cancelled" : "done" }),
      (error) => setState({ phase: "done", error: failed(error) }),
    );
    return () => running.abort();
  }, []);
  return { ...state, cancel: () => running.abort() };
}

function Bar({ query, offline, rows, setColumns, children }: Pick<Props, "query" | "setColumns"> & { offline: number[]; rows: RecordRow[]; children: ComponentChildren }): JSX.Element {
  const all = { ...query, cursor: null };
  const sample = rows.find((it) => it.value?.format === "json") ?? rows[0];
  return (
    <div class="record-bar">
      <div class="row">{children}</div>
      <div class="row">
        {sample && <Columns query={query} record={idOf(sample)} set={setColumns} />}
        {offline.length === 0 && (
          <div class="row">
            <span class="muted">Download all{query.filter && " matches"} as</span>
            <Download query={all} kind="jsonl" label="JSON lines" />
            <Download query={all} kind="csv" label="CSV" />
          </div>
        )}
      </div>
    </div>
  );
}

function Offline({ topic, partitions }: { topic: string; partitions: number[] }): JSX.Element | null {
  if (partitions.length === 0) return null;
  const names = partitions.join(", ");
  return (
    <div class="notice warn" role="status">
      <strong>{partitions.length === 1 ? `Partition ${names} has no leader, so its` : `Partitions ${names} have no leader, so their`} records are missing here.</strong>
      <span>See the <a href={link("topics", topic, "partitions")}>partitions</a> for their brokers. For a download, choose a partition that has a leader.</span>
    </div>
  );
}

export function Paged({ query, addressOf, retry, selection, setColumns, turn }: Props & { turn: (cursor: string) => void }): JSX.Element {
  const [page, setPage] = useState<RecordPage>();
  const { phase, error, cancel } = useStream("records", query, setPage);
  const rows = page?.rows ?? [];
  const offline = page?.offline ?? [];
  const found = query.filter ? `${count(rows.length)} ${rows.length === 1 ? "match" : "matches"}` : counted(rows.length, "record");
  const order = query.start === "newest" ? "latest first" : "earliest first";
  const read = page && query.filter ? ` · ${readText(page.tally)} · ${Math.floor(page.share * 100)}% searched` : "";
  const isPlain = !query.filter && !query.cursor && typeof query.start === "string";
  const turns = phase !== "running" && (page?.next || query.cursor) && (
    <>
      <button type="button" disabled={!query.cursor} onClick={() => turn("")}>First page</button>
      <button type="button" disabled={!page?.next} onClick={() => turn(page?.next ?? "")}>{query.start === "newest" ? "Older" : "Newer"} records</button>
    </>
  );
  return (
    <>
      {error ? <Problem error={error} retry={retry} /> : (
        <Bar query={query} offline={offline} rows={rows} setColumns={setColumns}>
          {phase === "running" && query.filter && <><button type="button" onClick={cancel}>Cancel</button><progress aria-label="Search progress" value={page?.share ?? 0} /></>}
          {phase === "cancelled" && <Badge tone="warn">Cancelled</Badge>}
          <span class="muted" role="status" aria-busy={phase === "running"}>{page && (query.filter || rows.length > 0) && `${found}, ${order}${read}`}</span>
        </Bar>
      )}
      <Offline topic={query.topic} partitions={offline} />
      {page?.is_held_back && <div class="notice"><span>A <a href={link("transactions")}>transaction</a> is open, and hides the latest records. To see them, clear “Committed records only” under Options.</span></div>}
      {page && <Doubts tally={page.tally} rows={rows} />}
      {page && rows.length > 0 && <Rows topicId={page.topic_id} rows={rows} columns={query.columns} selection={selection} addressOf={addressOf} />}
      {rows.length === 0 && phase === "running" && <div class="loading">{query.filter ? "Searching…" : "Loading…"}</div>}
      {rows.length === 0 && phase === "done" && !error && offline.length === 0 && (
        <Empty title={query.cursor ? "No more records" : query.filter ? "No record matches" : "No records"}>
          {isPlain ? "Produce a record, or choose Live to wait for one." : query.cursor ? "Go back to the first page." : "Change the filter, the partition or the start position."}
        </Empty>
      )}
      {turns && <div class="row">{turns}</div>}
    </>
  );
}

interface Seen {
  topicId: string;
  rows: RecordRow[];
  received: number;
  skipped: number;
  tally: RecordTally;
  offline: number[];
}

export function Live({ query, addressOf, retry, selection, setColumns }: Props): JSX.Element {
  const [seen, setSeen] = useState<Seen>();
  const [paused, setPaused] = useState<Seen>();
  const latest = useRef<Seen>(undefined);
  const { error } = useStream("records/live", query, (news) => {
    const old = latest.current;
    if (old?.tally.records === news.tally.records && !news.skipped && old.offline.join() === news.offline.join()) return;
    const rows = [...news.rows, ...(old?.rows ?? [])].slice(0, LIVE_ROWS_MAX);
    setSeen((latest.current = { topicId: news.topic_id, rows, received: (old?.received ?? 0) + news.rows.length, skipped: (old?.skipped ?? 0) + news.skipped, tally: news.tally, offline: news.offline }));
  });
  const rows = (paused ?? seen)?.rows ?? [];
  const offline = seen?.offline ?? [];
  const facts = seen && [
    paused ? `${count(seen.received - paused.received)} more since the pause` : `${count(seen.received)} received`,
    query.filter && readText(seen.tally),
    seen.skipped > 0 && `about ${count(seen.skipped)} skipped to keep up`,
  ];
  return (
    <>
      {error ? <Problem error={error} retry={retry} /> : (
        <Bar query={query} offline={offline} rows={rows} setColumns={setColumns}>
          <button type="button" disabled={!seen} onClick={() => setPaused(paused ? undefined : seen)}>{paused ? "Resume" : "Pause"}</button>
          <Badge tone={paused ? "warn" : "good"}>{paused ? "Paused" : "Live"}</Badge>
          <span class="muted">{facts?.filter(Boolean).join(" · ")}</span>
        </Bar>
      )}
      <Offline topic={query.topic} partitions={offline} />
      {seen && <Doubts tally={seen.tally} rows={rows} />}
      {!seen && !error && <div class="loading" role="status">Loading…</div>}
      {seen && rows.length > 0 ? <Rows topicId={seen.topicId} rows={rows} columns={query.columns} selection={selection} addressOf={addressOf} /> : seen && !error && <Empty title="Waiting for new records">They appear here as they arrive, latest first.</Empty>}
    </>
  );
}
