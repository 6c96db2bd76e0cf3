// Reassigns the partitions of a topic, or balances those of the whole cluster.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call, useRead } from "../../api";
import { command, counted } from "../../format";
import { onCluster } from "../../permissions";
import type { ReassignmentTarget, TopicRow } from "../../types";
import { Action, Form } from "../../ui/action";
import { Choice, Field } from "../../ui/fields";
import { partitionOption, useNumbers, usePartitions } from "../../ui/numbers";
import { positional } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { MoveTable, useThrottle } from "./moves";

const WAYS = [["balance", "Balance across brokers and racks"], ["factor", "Change the replication factor"], ["brokers", "Move to specific brokers"]] as const;
const FACTOR_MAX = 2 ** 15 - 1;

/** Without a topic it balances all topics. */
export function ReassignAction({ topic }: { topic?: TopicRow }): JSX.Element {
  return (
    <Action label={topic ? "Reassign partitions" : "Balance partitions"} needs={onCluster("ALTER")}>
      <Reassign topic={topic} />
    </Action>
  );
}

function Reassign({ topic }: { topic?: TopicRow }): JSX.Element {
  const [way, setWay] = useState<(typeof WAYS)[number][0]>("balance");
  const [factor, setFactor] = useState(String(topic?.replicas ?? ""));
  const [partitions, partitionField] = usePartitions(topic?.partitions);
  const [brokers, brokerField] = useNumbers("Brokers", { hint: "For example 2,3, with the preferred leader first" });
  const throttle = useThrottle();
  const isFactor = /^\d+$/.test(factor) && +factor >= 1 && +factor <= FACTOR_MAX;
  const targets: Record<typeof way, [ReassignmentTarget | null, ...string[]]> = {
    balance: ["balance", "--balance"],
    factor: [isFactor ? { replication_factor: +factor } : null, "--replication-factor", isFactor ? factor : "COUNT"],
    brokers: [brokers?.length ? { brokers } : null, "--to", brokers?.join() || "BROKERS"],
  };
  const [to, ...option] = targets[way];
  const input = to && partitions ? { topic: topic?.name ?? null, partitions, to, throttle_kib: null } : null;
  const plan = useRead("reassign.plan", input);
  const run = async (): Promise<string> =>
    `Started to reassign ${counted(input ? await call("reassign.start", { ...input, throttle_kib: throttle.kib }) : 0, "partition")}.`;
  const line = command("partition", "reassign", ...partitionOption(partitions), ...option, ...throttle.words, "--execute", ...(topic ? positional(topic.name) : []));
  return (
    <Form submit="Reassign" command={line} disabled={!plan.data?.count || throttle.isWrong} run={run}>
      {topic ? (
        <>
          <Choice label="Change" value={way} set={setWay} options={WAYS} />
          <div class="fields">
            {partitionField}
            {way === "factor" && <Field label="Replication factor" value={factor} set={setFactor} error={isFactor ? null : `Enter a whole number from 1 to ${FACTOR_MAX}.`} />}
            {way === "brokers" && brokerField}
          </div>
        </>
      ) : (
        <p>This spreads the replicas and preferred leaders of all topics evenly across brokers and racks.</p>
      )}
      {input ? (
        <Loaded of={plan}>
          {(moves) => (
            <>
              {moves.rows.some((it) => it.to.length < it.from.length) && (
                <div class="notice warn"><p>Some partitions lose replicas. With fewer than <code>min.insync.replicas</code>, producers with <code>acks=all</code> may fail.</p></div>
              )}
              {moves.count ? <div class="plan stack"><MoveTable name="planned reassignments" moves={moves} /></div> : <div class="notice">No partition needs to move.</div>}
            </>
          )}
        </Loaded>
      ) : (
        <p class="muted">Fill in the fields to see the plan.</p>
      )}
      {throttle.field}
    </Form>
  );
}
