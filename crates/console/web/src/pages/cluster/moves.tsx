// The drain of a broker, and the moves of replicas. The server follows a drain, so the page may be closed.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call, useRead } from "../../api";
import { bytes, command, count, counted } from "../../format";
import type { Drain, Moves } from "../../types";
import { Action, Form } from "../../ui/action";
import { Field } from "../../ui/fields";
import { Badge, Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";
import { Meter, Refused, partitionLink } from "./parts";

/** The server takes 32 bits. */
const THROTTLE_KIB_MAX = 2 ** 32 - 1;

export function DrainAction({ broker }: { broker: number }): JSX.Element {
  return <Action label="Drain" title={`Drain broker ${broker}`}><DrainForm broker={broker} /></Action>;
}

function DrainForm({ broker }: { broker: number }): JSX.Element {
  const plan = useRead("drain.plan", { broker, throttle_kib: null });
  const [limit, setLimit] = useState("");
  const kib = limit.trim() ? Math.round(Number(limit) * 1024) : null;
  const isRate = kib !== null && kib >= 1 && kib <= THROTTLE_KIB_MAX;
  const isWrong = kib !== null && !isRate;
  const throttle = isRate ? ["--throttle", kib % 1024 ? `${kib}K` : `${kib / 1024}M`] : [];
  const run = async (): Promise<string> => {
    await call("drain.start", { broker, throttle_kib: kib });
    return `The drain of broker ${broker} has begun.`;
  };
  return (
    <Form submit="Drain" command={command("cluster", "drain", broker, ...throttle, "--execute")} disabled={!plan.data || isWrong} run={run}>
      <p>A drain moves all replicas to other brokers, and keeps new ones from this broker. It goes on if you close the page.</p>
      <Loaded of={plan}>
        {(moves) => (moves.count ? <div class="plan stack"><MoveTable name="planned moves" moves={moves} /></div> : <div class="notice">The broker holds no replica that you may see.</div>)}
      </Loaded>
      <Field label="Limit in MiB a second" value={limit} set={setLimit} placeholder="No limit" error={isWrong ? "Give a number above 0." : null} hint="Each broker copies at most so fast. The limit ends with the drain." />
    </Form>
  );
}

function MoveTable({ name, moves }: { name: string; moves: Moves }): JSX.Element {
  return (
    <>
      <p>
        <strong>{counted(moves.count, "partition")}</strong> and <strong>{bytes(moves.bytes_left)}</strong> to go.
        {moves.count > moves.rows.length && ` The table has the first ${count(moves.rows.length)}.`}
      </p>
      {moves.brokers_down.length > 0 && <div class="notice warn">The moves wait for brokers that are down: {moves.brokers_down.join(", ")}.</div>}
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
  const run = async (): Promise<string> => `Cancelled ${counted(await call("moves.cancel", {}), "move")}.`;
  const cancel = (
    <Action label="Cancel the moves" tone="danger">
      <Form submit="Cancel all moves" command={command("partition", "reassign", "--cancel", "--execute")} run={run}>
        <p>All partitions of the cluster that still move stay on their old brokers. A drained broker stays cordoned.</p>
      </Form>
    </Action>
  );
  return (
    <Card title="Running moves" actions={cancel}>
      <Loaded of={moves}>{(moves) => <MoveTable name="moves" moves={moves} />}</Loaded>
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
    <Action label="Remove the throttle">
      <Form submit="Remove" command={command("partition", "throttle", "--off", "--execute")} run={run}>
        <p>All topics and brokers lose their replication throttle, so replicas catch up at full speed.</p>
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
      <p>Moved {count(of.moved)} of {counted(of.partitions, "partition")}.{!of.has_ended && " The drain goes on if you close this page."}</p>
      {of.failure && <Refused of={of.failure} />}
    </Card>
  );
}
