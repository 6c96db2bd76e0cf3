// How far a connector has come: the counts of its tasks, a snapshot, and its stored offsets.
import type { ComponentChildren, JSX } from "preact";
import { useRead } from "../../api";
import { bytes, count, counted, duration } from "../../format";
import type { ConnectorOffset, ConnectorPart } from "../../types";
import { LagOf } from "../../ui/counts";
import { Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Meter } from "../cluster/parts";

/** The worker may have to ask the other system for a sink's offsets. */
const OFFSETS_EVERY_MS = 10_000;

/** The facts that have a figure of their own. The last function combines those of all tasks. */
const FIGURES: Record<string, [string, (value: number) => string, ((...values: number[]) => number)?]> = {
  records: ["Records since start", count],
  lag: ["Lag", count],
  lag_ms: ["Source lag", duration, Math.max],
  lag_bytes: ["Unconfirmed WAL", bytes],
  slot_bytes: ["WAL retained by slot", bytes],
};

const total = (...values: number[]): number => values.reduce((sum, it) => sum + it, 0);
const numberOf = (value: unknown): number | null => (typeof value === "number" ? value : null);
const textOf = (value: unknown): string => (typeof value === "string" ? value : Array.isArray(value) ? value.map(textOf).join("\n") : JSON.stringify(value));
const isWarning = (name: string): boolean => /warnings?$/.test(name);

export function figuresOf(tasks: ConnectorPart[]): Record<string, ComponentChildren> {
  const figures = Object.entries(FIGURES).flatMap(([name, [title, format, combine = total]]) => {
    const values = tasks.flatMap((it) => numberOf(it.details.facts[name]) ?? []);
    return values.length ? [[title, format(combine(...values))] as const] : [];
  });
  return Object.fromEntries(figures);
}

/** The lag by the committed offsets of a sink whose tasks report none: a stopped one, or one on Java's worker. */
export function GroupLag({ group }: { group: string }): JSX.Element {
  const lag = useRead("groups.list", {}, 5000).data?.groups.find((it) => it.name === group)?.lag;
  return lag ? <LagOf of={lag} /> : <>–</>;
}

export function Warnings({ tasks }: { tasks: ConnectorPart[] }): JSX.Element {
  const warnings = tasks.flatMap(({ id, details }) => Object.entries(details.facts).filter(([name, value]) => isWarning(name) && value).map(([name, value]) => ({ id, name, value })));
  return <>{warnings.map(({ id, name, value }) => <div key={`${id} ${name}`} class="notice warn"><strong>Task {id} has a warning.</strong><pre>{textOf(value)}</pre></div>)}</>;
}

export function Snapshots({ tasks }: { tasks: ConnectorPart[] }): JSX.Element | null {
  const running = tasks.filter((it) => it.details.facts.snapshot);
  if (running.length === 0) return null;
  return <Card title="Snapshot">{running.map((it) => <Snapshot key={it.id} of={it.details.facts.snapshot} />)}</Card>;
}

function Snapshot({ of }: { of: unknown }): JSX.Element {
  const { table, tables, tables_done, rows, rows_estimate } = of as Record<string, unknown>;
  if (typeof tables !== "number" || typeof tables_done !== "number" || typeof rows !== "number") return <pre>{textOf(of)}</pre>;
  const estimate = numberOf(rows_estimate) ?? 0;
  return (
    <>
      <Meter share={estimate > rows ? rows / estimate : tables_done / tables} />
      <p>
        Copied {count(tables_done)} of {counted(tables, "table")}, and {counted(rows, "row")}{estimate > rows && ` of about ${count(estimate)}`}.
        {typeof table === "string" && <> Now reading <code>{table}</code>.</>}
      </p>
    </>
  );
}

interface Fact {
  task: number | null;
  name: string;
  text: string;
}

const FACTS: Column<Fact>[] = [
  { title: "Task", value: (it) => it.task },
  { title: "Name", value: (it) => it.name },
  { title: "Value", value: (it) => it.text, cell: (it) => <code class="long-name">{it.text}</code> },
];

/** All other facts, under the names that the connector's manual uses. */
export function Facts({ tasks }: { tasks: ConnectorPart[] }): JSX.Element | null {
  const isShown = (name: string): boolean => name === "snapshot" || isWarning(name) || (tasks.length === 1 && Object.hasOwn(FIGURES, name));
  const rows = tasks.flatMap(({ id, details }) => Object.entries(details.facts).filter(([name, value]) => value !== null && !isShown(name)).map(([name, value]) => ({ task: id, name, text: textOf(value) })));
  return rows.length === 0 ? null : <Card title="Task details"><Table name="details" rows={rows} columns={FACTS} empty="" /></Card>;
}

const OFFSETS: Column<ConnectorOffset>[] = [
  { title: "Partition", value: (it) => it.partition, cell: (it) => <code class="long-name">{it.partition}</code> },
  { title: "Offset", value: (it) => it.offset, cell: (it) => <code class="long-name">{it.offset}</code> },
];

export function Offsets({ name }: { name: string }): JSX.Element {
  const offsets = useRead("connectors.offsets", { name }, OFFSETS_EVERY_MS);
  // Java's worker has these routes since Kafka 3.5.
  if (offsets.error?.status === 404) return <p class="muted">The worker does not report offsets for this connector.</p>;
  return <Loaded of={offsets}>{(rows) => <Table name="offsets" rows={rows} columns={OFFSETS} empty="The connector has not committed any offsets." />}</Loaded>;
}
