// The selected records, and the form that resends them.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Failed, call, failed, useRead } from "../../api";
import { command, counted, quote } from "../../format";
import { onTopic } from "../../permissions";
import type { RecordQuery, RecordRow } from "../../types";
import { Action, Form } from "../../ui/action";
import { Check, Choice, Field } from "../../ui/fields";

/** As in the server. */
const RECORDS_MAX = 500;

/** The topic's ID tells it from a record at the same offset of a recreated topic. */
export type Selected = Pick<RecordRow, "partition" | "offset" | "origin"> & { topicId: string };

/** It lasts across pages and filters. All its records have the same topic ID. */
export interface Selection {
  records: Selected[];
  set: (records: Selected[]) => void;
}

export const idOf = (row: Pick<RecordRow, "partition" | "offset">): string => `${row.partition}-${row.offset}`;

export function SelectionBar({ query, selection }: { query: RecordQuery; selection: Selection }): JSX.Element | null {
  const { length } = selection.records;
  if (length === 0) return null;
  return (
    <div class="row record-selection">
      <span role="status">{counted(length, "record")} selected</span>
      <Action label="Resend" title={`Resend ${counted(length, "record")}`} tone="primary" needs={onTopic("READ", query.topic)}>
        <ResendForm query={query} selection={selection} />
      </Action>
      <button type="button" onClick={() => selection.set([])}>Clear selection</button>
    </div>
  );
}

type Destination = "origin" | "same" | "other";

function ResendForm({ query, selection: { records, set } }: { query: RecordQuery; selection: Selection }): JSX.Element {
  const { topic, is_committed_only } = query;
  const areDeadLetters = records.every((it) => it.origin);
  const [to, setTo] = useState<Destination>(areDeadLetters ? "origin" : "same");
  const [other, setOther] = useState("");
  const [keeps_partition, setKeepsPartition] = useState(true);
  const [keeps_timestamp, setKeepsTimestamp] = useState(false);
  const found = useRead("topics.describe", to === "other" && other.trim() ? { name: other.trim() } : null);
  const is_dead_letter = to === "origin";
  const targetOf = (it: Selected): string => (is_dead_letter ? (it.origin ?? "") : to === "same" ? topic : other.trim());
  const targets = [...new Set(records.map(targetOf))].filter(Boolean);
  const run = async (): Promise<string> => {
    let left = records;
    try {
      for (const target of targets) {
        const sent = left.filter((it) => targetOf(it) === target);
        const input = { topic, topic_id: records[0]?.topicId ?? null, target, is_committed_only, is_dead_letter, keeps_partition, keeps_timestamp };
        const outcome = await call("records/resend", { ...input, records: sent.map((it) => [it.partition, it.offset]) });
        const unsent = outcome.failed.map(([partition, offset]) => idOf({ partition, offset }));
        left = left.filter((it) => !sent.includes(it) || unsent.includes(idOf(it)));
        if (outcome.problem) throw new Failed(outcome.problem);
      }
    } catch (cause) {
      if (left.length === records.length) throw cause;
      // Another attempt must not repeat the records that have arrived.
      throw new Failed(failed(cause).message, `Resent ${counted(records.length - left.length, "record")} before this error. The others are still selected.`);
    } finally {
      set(left);
    }
    return `Resent ${counted(records.length, "record")} to ${targets.join(", ")}.`;
  };
  const edits = [
    is_dead_letter && keeps_partition && '.partition = (.headers | map(select(.[0] == "__connect.errors.partition")) | last[1] | tonumber)',
    is_dead_letter && '.headers |= map(select(.[0] | startswith("__connect.errors.") | not))',
    !keeps_timestamp && "del(.timestamp)",
  ].filter(Boolean);
  const lineOf = (target: string): string => {
    const ordered = records.filter((it) => targetOf(it) === target).sort((a, b) => a.partition - b.partition || Number(BigInt(a.offset) - BigInt(b.offset)));
    const reads = ordered.map((it) => command("consume", "-p", it.partition, "--from", it.offset, "-n", 1, "-o", "json", topic.startsWith("-") && "--", topic));
    const write = command("produce", "--json-lines", !keeps_partition && "--repartition", target.startsWith("-") && "--", target);
    return [`{\n  ${reads.join("\n  ")}\n}`, ...(edits.length ? [`jq -c ${quote(edits.join(" | "))}`] : []), write].join(" | ");
  };
  const destinations: [Destination, string][] = [["same", "This topic"], ["other", "Another topic"]];
  if (areDeadLetters) destinations.unshift(["origin", "The original topic (dead letters)"]);
  const choose = (to: Destination): void => {
    setTo(to);
    setKeepsPartition(to !== "other");
  };
  const isTooMany = records.length > RECORDS_MAX;
  return (
    <Form submit="Resend" run={run} disabled={isTooMany || targets.length === 0} needs={targets.map((it) => onTopic("WRITE", it))} command={(targets.length ? targets : [""]).map(lineOf).join("\n")}>
      {isTooMany && <div class="notice warn">Select at most {RECORDS_MAX} records.</div>}
      <Choice label="Send to" value={to} set={choose} options={destinations} hint={is_dead_letter && `Sends to ${targets.join(", ")}, without the __connect.errors.* headers.`} />
      {to === "other" && <Field label="Target topic" value={other} set={setOther} error={found.error?.status === 404 ? "This topic does not exist." : null} />}
      <Choice label="Partitioning" value={keeps_partition ? "keep" : "key"} set={(it) => setKeepsPartition(it === "keep")} options={[["keep", is_dead_letter ? "Original partition" : "Same partition number"], ["key", "By key"]]} />
      <Check label="Keep the timestamps" value={keeps_timestamp} set={setKeepsTimestamp} />
      <p class="muted">Keys, values and headers are copied byte for byte, and the selected records stay in place. Every consumer of the target topic receives the copies.</p>
    </Form>
  );
}
