// The drain of a broker, and the moves of replicas. The server follows a drain, so the page may be closed.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call, useRead } from "../../api";
import { bytes, command, count, counted } from "../../format";
import { onCluster } from "../../permissions";
import type { Drain, Moves } from "../../types";
import { Action, Form } from "../../ui/action";
import { Field } from "../../ui/fields";
import { Badge, Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";
import { Meter, Refused, partitionLink } from "./parts";

/** The server takes 32 bits. */
const THROTTLE_KIB_MAX = 2 ** 32 - 1;

/** The field for a replication throttle, and its words in a command. */
export function useThrottle(): { kib: number | null; isWrong: boolean; words: string[]; field: JSX.Element } {
  const [limit, setLimit] = useState("");
  const kib = limit.trim() ? Math.round(Number(limit) * 1024) : null;
  const isRate = kib !== null && kib >= 1 && kib <= THROTTLE_KIB_MAX;
  const isWrong = kib !== null && !isRate;
  const words = isRate ? ["--throttle", kib % 1024 ? `${kib}K` : `${kib / 1024}M`] : [];
  const hint = "Limits the replication rate of each broker until the reassignment ends.";
  return { kib, isWrong, words, field: <Field label="Throttle in MiB/s" value={limit} set={setLimit} placeholder="No limit" error={isWrong ? "Enter a number above 0." : null} hint={hint} /> };
}

export function DrainAction({ broker }: { broker: number }): JSX.Element {
  return <Action label="Drain" title={`Drain broker ${broker}`} needs={onCluster("ALTER")}><DrainForm broker={broker} /></Action>;
}

function DrainForm({ broker }: { broker: number }): JSX.Element {
  const plan = useRead("drain.plan", { broker, throttle_kib: null });
  const throttle = useThrottle();
  const run = async (): Promise<string> => {
    await call("drain.start", { broker, throttle_kib: throttle.kib });
    return `Started to drain broker ${broker}.`;
  };
  return (
    <Form submit="Drain" command={command("cluster", "drain", broker, ...throttle.words, "--execute")} disabled={!plan.data || throttle.isWrong} run={run}>
      <p>A drain moves all replicas to other brokers, and cordons this broker so that it gets no new ones. It continues if you close the page.</p>
      <Loaded of={plan}>
        {(moves) => (moves.count ? <div class="plan stack"><MoveTable name="planned reassignments" moves={moves} /></div> : <div class="notice">The broker has no replicas of topics that you may describe.</div>)}
      </Loaded>
      {throttle.field}
    </Form>
  );
}

export function MoveTable({ name, moves }: { name: string; moves: Moves }): JSX.Element {
  return (
    <>
      <p>
        <strong>{counted(moves.count, "partition")}</strong> and {moves.rows.some((it) => it.bytes_left === null) && "at least "}<strong>{bytes(moves.bytes_left)}</strong> to copy.
        {moves.count > moves.rows.length && ` The table shows the first ${count(moves.rows.length)}.`}
      </p>
      {moves.brokers_down.length > 0 && <div class="notice warn">These brokers are down, so the reassignments wait for them: {moves.brokers_down.join(", ")}.</div>}
      {moves.leaderless > 0 && <div class="notice warn">{counted(moves.leaderless, "partition")} cannot move without a leader. Start the brokers that are down.</div>}
      <Table
        name={name}
        rows={moves.rows}
        empty=""
        columns={[
          { title: "Partition", value: (it) => `${it.topic}-${it.partition}`, cell: (it) => partitionLink(`${it.topic}-${it.partition}`) },
          { title: "From", value: (it) => it.from.join(", ") },
          { title: "To", value: (it) => it.to.join(", ") },
          { title: "To copy", numeric: true, value: (it) => it.bytes_left, cell: (it) => bytes(it.bytes_left) },
        ]}
      />
    </>
  );
}

/** All moves of the cluster, whoever has begun them. The card is absent while nothing moves. */
export function RunningMoves(): JSX.Element | null {
  const moves = useRead("moves.list", {}, 3000);
  if (!moves.data?.count) return null;
  const run = async (): Promise<string> => `Cancelled ${counted(await call("moves.cancel", {}), "reassignment")}.`;
  const cancel = (
    <Action label="Cancel reassignments" tone="danger" needs={onCluster("ALTER")}>
      <Form submit="Cancel all reassignments" command={command("partition", "reassign", "--cancel", "--execute")} run={run}>
        <p>This cancels all running reassignments in the cluster, and their partitions stay on the old brokers. A drained broker stays cordoned.</p>
      </Form>
    </Action>
  );
  return (
    <Card title="Running reassignments" actions={cancel}>
      <Loaded of={moves}>{(moves) => <MoveTable name="reassignments" moves={moves} />}</Loaded>
    </Card>
  );
}

/** Removes the throttle that a drain leaves if its console or its command stops first. */
export function UnthrottleAction(): JSX.Element {
  const run = async (): Promise<string> => {
    await call("moves.unthrottle", {});
    return "Removed the throttle.";
  };
  return (
    <Action label="Remove the throttle" needs={onCluster("ALTER")}>
      <Form submit="Remove" command={command("partition", "throttle", "--off", "--execute")} run={run}>
        <p>This removes the replication throttle from all topics and brokers, so replicas catch up at full speed.</p>
      </Form>
    </Action>
  );
}

/** The drains that this login has begun. */
export function Drains({ broker }: { broker?: number }): JSX.Element {
  const drains = useRead("drain.list", {}, 1000).data ?? [];
  return <>{drains.filter((it) => it.broker === (broker ?? it.broker)).map((it) => <Progress key={it.broker} of={it} />)}</>;
}

function Progress({ of }: { of: Drain }): JSX.Element {
  const [tone, state] = !of.has_ended ? (["plain", "running"] as const) : of.failure ? (["bad", "incomplete"] as const) : (["good", "done"] as const);
  const share = of.has_ended || !of.bytes ? of.moved / of.partitions : 1 - of.bytes_left / of.bytes;
  return (
    <Card title={`Drain of broker ${of.broker}`} actions={<Badge tone={tone}>{state}</Badge>}>
      <Meter share={of.partitions ? share : 1} tone={tone} />
      <p>Moved {count(of.moved)} of {counted(of.partitions, "partition")}.{!of.has_ended && " The drain continues if you close this page."}</p>
      {of.failure && <Refused of={of.failure} />}
    </Card>
  );
}
