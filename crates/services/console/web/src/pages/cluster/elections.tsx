// Preferred leader elections, and unclean ones for the partitions of one topic.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call, useRead } from "../../api";
import { command, count, counted } from "../../format";
import { onCluster } from "../../permissions";
import type { Election, TopicRow } from "../../types";
import { Action, Form } from "../../ui/action";
import { Choice } from "../../ui/fields";
import { partitionOption, usePartitions } from "../../ui/numbers";
import { positional } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Refused, partitionLink } from "./parts";

const TYPES = [["preferred", "Preferred"], ["unclean", "Unclean (can lose data)"]] as const;

const COLUMNS: Column<Election>[] = [
  { title: "Partition", value: (it) => `${it.topic}-${it.partition}`, cell: (it) => partitionLink(`${it.topic}-${it.partition}`) },
  { title: "Leader", value: (it) => (it.leader === null ? "none" : `Broker ${it.leader}`) },
  { title: "Candidates", value: (it) => it.candidates.map((id) => `Broker ${id}`).join(", ") || "none available" },
];

/** Without a topic it elects the preferred leaders of all topics. */
export function ElectAction({ topic }: { topic?: TopicRow }): JSX.Element {
  return <Action label="Elect leaders" needs={onCluster("ALTER")}><Elect topic={topic} /></Action>;
}

function Elect({ topic }: { topic?: TopicRow }): JSX.Element {
  const [type, setType] = useState<(typeof TYPES)[number][0]>("preferred");
  const [chosen, partitionField] = usePartitions(topic?.partitions);
  const isUnclean = type === "unclean";
  const input = chosen && { topic: topic?.name ?? null, partitions: chosen, is_unclean: isUnclean };
  const plan = useRead("leaders.plan", input);
  // An unclean election must not reach a partition that has lost its leader since the preview.
  const partitions = isUnclean && plan.data?.rows.length ? plan.data.rows.map((it) => it.partition) : (chosen ?? []);
  const run = async (): Promise<string> => {
    const { possible, needed, failure } = await call("leaders.elect", { topic: topic?.name ?? null, partitions, is_unclean: isUnclean });
    return failure ? `Elected ${count(possible)} of ${counted(needed, "leader")}. ${failure.message}` : `Elected ${counted(possible, "leader")}.`;
  };
  const line = command("partition", "elect", ...partitionOption(partitions), isUnclean && "--unclean", "--execute", ...(topic ? positional(topic.name) : []));
  return (
    <Form submit="Elect" command={line} confirm={isUnclean ? topic?.name : undefined} disabled={!plan.data?.possible} run={run}>
      {topic && (
        <div class="fields">
          <Choice label="Election type" value={type} set={setType} options={TYPES} />
          {partitionField}
        </div>
      )}
      {isUnclean ? (
        <div class="notice bad">
          <strong>An unclean election can permanently lose acknowledged records.</strong>
          It makes an out-of-sync replica the leader of an offline partition, and all records that this replica lacks are gone. Restart the brokers that are down instead, unless their data is lost.
        </div>
      ) : (
        <p>The first replica of each partition becomes its leader, if it is in sync. No data moves.</p>
      )}
      {input && (
        <Loaded of={plan}>
          {({ rows, needed, failure }) => (
            <>
              {failure && <Refused of={failure} />}
              {needed > rows.length && <p class="muted">The table shows {count(rows.length)} of {counted(needed, "partition")}.</p>}
              {needed === 0 && <div class="notice">No partition needs an election.</div>}
              {rows.length > 0 && <div class="plan stack"><Table name="elections" rows={rows} columns={COLUMNS} empty="" /></div>}
            </>
          )}
        </Loaded>
      )}
    </Form>
  );
}
