// One topic: its figures, and the tabs of its records, partitions, settings, consumers, ACLs and Iceberg table.
import type { JSX } from "preact";
import { link } from "../../address";
import { useRead } from "../../api";
import { bytes, command, count, rate } from "../../format";
import { onCluster, onTopic, useDenial } from "../../permissions";
import type { TopicPartitionRow, TopicReader, TopicRow } from "../../types";
import { Action } from "../../ui/action";
import { Count, Estimates, LAG, countColumn } from "../../ui/counts";
import { Gaps } from "../../ui/gaps";
import { Badge, Figures, Page, Tabs } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Settings } from "../../ui/settings";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { ElectAction } from "../cluster/elections";
import { RunningMoves } from "../cluster/moves";
import { ReassignAction } from "../cluster/reassign";
import { State, long, named } from "../groups/cells";
import { Produce, Records, SchemaLinks } from "../records";
import { Acls } from "../security/acls";
import { Delete, EmptyTopic, Grow } from "./actions";
import { Iceberg } from "./iceberg";
import { Retention } from "./retention";

const TABS = { records: "Records", partitions: "Partitions", settings: "Settings", readers: "Consumers", acls: "ACLs", iceberg: "Iceberg" };

export const health = ({ offline, under_replicated }: TopicRow): string =>
  offline ? `${offline} offline` : under_replicated ? `${under_replicated} under-replicated` : "healthy";

export function Health({ of }: { of: TopicRow }): JSX.Element {
  return <Badge tone={of.offline ? "bad" : of.under_replicated ? "warn" : "good"}>{health(of)}</Badge>;
}

export function Topic({ name, tab = "records" }: { name: string; tab?: string }): JSX.Element {
  const topic = useRead("topics.describe", { name }, 2000);
  const actions = topic.data && (
    <>
      <SchemaLinks topic={name} />
      <Produce topic={name} partitions={topic.data.partitions} />
      <Action label="Add partitions" needs={onTopic("ALTER", name)}><Grow topic={topic.data} /></Action>
      <Action label="Empty topic" tone="danger" needs={onTopic("DELETE", name)}><EmptyTopic topic={topic.data} /></Action>
      <Action label="Delete topic" tone="danger" needs={onTopic("DELETE", name)}><Delete topic={topic.data} /></Action>
    </>
  );
  return (
    <Page title={name} within={["Topics", link("topics")]} actions={actions}>
      <Loaded of={topic}>
        {(it) => (
          <>
            <Figures of={{ Records: <Count of={it.records} />, "Size of one replica": bytes(it.bytes), Rate: rate(it.rate), Partitions: count(it.partitions), "Replication factor": it.replicas, Retention: <Retention topic={name} />, Health: <Health of={it} /> }} />
            <Tabs base={["topics", name]} tabs={TABS} />
            {tab === "records" && <Records topic={name} partitions={it.partitions} />}
            {tab === "partitions" && <Partitions topic={it} />}
            {tab === "settings" && <Settings owner={{ topic: name }} />}
            {tab === "readers" && <Consumers name={name} />}
            {tab === "acls" && <Acls topic={name} />}
            {tab === "iceberg" && <Iceberg name={name} />}
            {!Object.hasOwn(TABS, tab) && <Empty title="This tab does not exist">Choose one of the tabs above.</Empty>}
          </>
        )}
      </Loaded>
    </Page>
  );
}

const replicas = ({ replicas, in_sync }: TopicPartitionRow): JSX.Element => (
  <div class="row">
    {replicas.map((id) => <Badge key={id} tone={in_sync.includes(id) ? "plain" : "warn"}>{id}{!in_sync.includes(id) && " out of sync"}</Badge>)}
  </div>
);

const PARTITIONS: Column<TopicPartitionRow>[] = [
  { title: "Partition", value: (it) => it.partition },
  { title: "Leader", value: (it) => it.leader, cell: ({ leader }) => (leader === null ? <Badge tone="bad">offline</Badge> : <a href={link("brokers", leader)}>Broker {leader}</a>) },
  { title: "Replicas", cell: replicas },
  long("Start offset", (it) => it.start),
  long("End offset", (it) => it.end),
  countColumn("Records", (it) => it.records),
  { title: "Size", numeric: true, value: (it) => it.bytes, cell: (it) => bytes(it.bytes) },
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => rate(it.rate) },
];

function Partitions({ topic }: { topic: TopicRow }): JSX.Element {
  const seesMoves = !useDenial(onCluster("DESCRIBE"));
  return (
    <Loaded of={useRead("topics.partitions", { name: topic.name }, 2000)}>
      {(it) => (
        <>
          <Gaps of={it.gaps} />
          <Plot title="Records written" points={it.rate} format={rate} />
          <div class="row end"><ReassignAction topic={topic} /><ElectAction topic={topic} /></div>
          <Table name="partitions" rows={it.partitions} columns={PARTITIONS} empty="The brokers are still creating them." />
          <Estimates of={it.partitions.map((it) => it.records)} />
          {seesMoves && <RunningMoves />}
        </>
      )}
    </Loaded>
  );
}

const CONSUMERS: Column<TopicReader>[] = [
  { title: "Consumer group", value: (it) => it.group, cell: (it) => named("groups", it.group) },
  { title: "State", value: (it) => it.state, cell: (it) => <State of={it.state} /> },
  { title: "Type", value: (it) => it.kind },
  { title: "Members", numeric: true, value: (it) => it.members },
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => rate(it.rate) },
  LAG,
];

function Consumers({ name }: { name: string }): JSX.Element {
  const empty = <>No consumer group that you may describe reads this topic. To start one, run <code>{command("consume", name, "--group", "my-group")}</code></>;
  // A broker that does not answer also keeps its groups out of the list.
  const gaps = useRead("topics.partitions", { name }, 2000).data?.gaps ?? [];
  return (
    <Loaded of={useRead("topics.readers", { name }, 2000)}>
      {(rows) => (
        <>
          <Gaps of={gaps} />
          <Table name="consumers" rows={rows} columns={CONSUMERS} id={(it) => it.group} empty={empty} />
          <Estimates of={rows.map((it) => it.lag.records)} />
        </>
      )}
    </Loaded>
  );
}
