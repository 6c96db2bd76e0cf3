// The Iceberg table of a topic: its rows, its delay, its gaps and its errors.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { useRead } from "../../api";
import { command, count, counted, duration } from "../../format";
import type { ConnectorPart, TopicTable } from "../../types";
import { Badge, Code, Figures } from "../../ui/layout";
import { RunState } from "../../ui/service";
import { Empty, Loaded, Problem } from "../../ui/states";
import { Warnings } from "../connectors/progress";

const REFRESH_MS = 5000;

export function Iceberg({ name }: { name: string }): JSX.Element {
  const start = command("config", "alter", "--topic", name, "--set", "headwater.iceberg.mode=value_schema_id_prefix");
  return (
    <Loaded of={useRead("topics.table", { name }, REFRESH_MS)}>
      {(it) => (it ? <Progress topic={name} of={it} /> : <Empty title="This topic has no Iceberg table">To start one, run <code>{start}</code></Empty>)}
    </Loaded>
  );
}

// Only a table of the built-in catalog has a warehouse. A directory's name is followed by the time of its creation.
function duckDbStatement(warehouse: string | undefined, table: string | undefined): string | null {
  if (!warehouse || !table) return null;
  const path = `${warehouse.replace(/^file:\/\/(.*) \(created [^)]*\)$/, "$1")}/${table.replace(/\.(?=[^.]*$)/, "/")}`;
  return `SELECT * FROM iceberg_scan('${path.replaceAll("'", "''")}');`;
}

const CAUSES: Record<string, string> = {
  retention: "that retention has removed",
  compaction: "that compaction has removed",
  dead_letter: "of dead letters",
  offset_reset: "that a reset of its offsets has skipped",
  topic_deleted: "at the unread end of a deleted topic",
  damaged_file: "of damaged files",
};

// The missing offsets by reason. Each task reports the whole table, but some may have an older view.
function missingOffsets(tasks: ConnectorPart[]): Map<string, number> {
  const missing = new Map<string, number>();
  for (const { details } of tasks) {
    const gaps = details.facts["gaps"] as { offsets?: Record<string, number> } | null | undefined;
    for (const [reason, offsets] of Object.entries(gaps?.offsets ?? {})) missing.set(reason, Math.max(offsets, missing.get(reason) ?? 0));
  }
  return missing;
}

function Losses({ topic, of, tasks }: { topic: string; of: TopicTable; tasks: ConnectorPart[] }): JSX.Element {
  const verify = <code>{command("iceberg", "verify", topic)}</code>;
  const damaged = Math.max(0, ...tasks.map((it) => Number(it.details.facts["damaged_files"]) || 0));
  return (
    <>
      {damaged > 0 && <div class="notice bad" role="alert"><strong>The table has {counted(damaged, "missing or damaged file")}.</strong><span>{verify} names each, and can replace its rows.</span></div>}
      {[...missingOffsets(tasks)].map(([reason, offsets]) => (
        <div key={reason} class="notice warn" role="alert">
          <strong>The table lacks {offsets ? counted(offsets, "offset") : "any records"} {CAUSES[reason] ?? "for an unknown reason"}.</strong>
          {reason === "dead_letter" && of.dead_letters
            ? <span><code>{command("iceberg", "replay", topic)}</code> tries them again.</span>
            : <span>{verify} lists the gaps, and can fill or accept them.</span>}
        </div>
      ))}
    </>
  );
}

function Progress({ topic, of }: { topic: string; of: TopicTable }): JSX.Element {
  const hasConnect = useAbout().connect !== null;
  const { data: found, error } = useRead("connectors.describe", hasConnect ? { name: of.connector } : null, REFRESH_MS);
  const isTaken = found !== undefined && !Object.hasOwn(found.config, "headwater.iceberg.topic.id");
  const sink = isTaken ? undefined : found;
  const parts = sink ? [sink.connector, ...sink.tasks] : [];
  const failed = parts.find((it) => it.state === "FAILED");
  const retrying = parts.find((it) => it.details.restarting);
  const rows = parts.map((it) => it.details.facts["table_rows"]).filter((it): it is number => typeof it === "number");
  const state = failed ? "FAILED" : retrying ? "RETRYING" : sink?.connector.state;
  const statement = duckDbStatement(sink?.config["headwater.iceberg.warehouse"], sink?.config["iceberg.tables"]);
  const problem = isTaken
    ? `A user's connector has the name ${of.connector}. Create it under another name, and delete it.`
    : !sink && of.is_served === false
      ? "No worker serves this topic. Give each Connect worker iceberg.warehouse or iceberg.catalog.uri, and DESCRIBE_CONFIGS on the topic. In a node's file, write connect.iceberg.warehouse or connect.iceberg.catalog.uri."
      : (failed?.trace ?? retrying?.details.last_error);
  return (
    <>
      {problem && <div class="notice bad" role="alert"><strong>{problem}</strong></div>}
      {error && error.status !== 404 && <Problem error={error} />}
      <Losses topic={topic} of={of} tasks={sink?.tasks ?? []} />
      <Warnings tasks={sink?.tasks ?? []} />
      <Figures
        of={{
          Table: sink?.config["iceberg.tables"] ?? "–",
          Mode: of.mode,
          Connector: state === undefined ? "–" : <a href={link("connectors", of.connector)}><RunState of={state} /></a>,
          Rows: count(rows.length ? Math.max(...rows) : null),
          "Records to write": count(of.lag),
          Delay: <Badge tone={(of.delay_ms ?? 0) > of.target_lag_ms ? "warn" : "plain"}>{duration(of.delay_ms)}</Badge>,
          "Dead letters": of.dead_letters ? <a href={link("topics", of.dead_letter_topic)}>{count(of.dead_letters)}</a> : count(of.dead_letters),
        }}
      />
      {statement && <div class="field"><small class="muted">Read the table in DuckDB</small><Code text={statement} /></div>}
    </>
  );
}
