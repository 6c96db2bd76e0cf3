// The Iceberg table of a topic: its rows, its delay and its errors.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { useRead } from "../../api";
import { command, count, duration } from "../../format";
import type { TopicTable } from "../../types";
import { Badge, Code, Figures } from "../../ui/layout";
import { RunState } from "../../ui/service";
import { Empty, Loaded, Problem } from "../../ui/states";

const REFRESH_MS = 5000;

export function Iceberg({ name }: { name: string }): JSX.Element {
  const start = command("config", "alter", "--topic", name, "--set", "headwater.iceberg.mode=value_schema_id_prefix");
  return (
    <Loaded of={useRead("topics.table", { name }, REFRESH_MS)}>
      {(it) => (it ? <Progress of={it} /> : <Empty title="This topic has no Iceberg table">To start one, run <code>{start}</code></Empty>)}
    </Loaded>
  );
}

// Only a table of the built-in catalog has a warehouse. A directory's name is followed by the time of its creation.
function duckDbStatement(warehouse: string | undefined, table: string | undefined): string | null {
  if (!warehouse || !table) return null;
  const path = `${warehouse.replace(/^file:\/\/(.*) \(created [^)]*\)$/, "$1")}/${table.replace(/\.(?=[^.]*$)/, "/")}`;
  return `SELECT * FROM iceberg_scan('${path.replaceAll("'", "''")}');`;
}

function Progress({ of }: { of: TopicTable }): JSX.Element {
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
