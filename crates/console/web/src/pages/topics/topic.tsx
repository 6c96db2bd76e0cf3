// One topic: its figures, and the tabs of its records, partitions, settings and readers.
import type { JSX } from "preact";
import { link } from "../../address";
import { useRead } from "../../api";
import { bytes, command, count, rate } from "../../format";
import type { TopicPartitionRow, TopicReader, TopicRow } from "../../types";
import { Action } from "../../ui/action";
import { Gaps } from "../../ui/gaps";
import { Badge, Figures, Page, Tabs } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Settings } from "../../ui/settings";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { State, long, named } from "../groups/cells";
import { Produce, Records, SchemaLinks } from "../records";
import { Delete, Grow } from "./actions";

const TABS = { records: "Records", partitions: "Partitions", settings: "Settings", readers: "Readers" };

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
      <Action label="Add partitions"><Grow topic={topic.data} /></Action>
      <Action label="Delete topic" tone="danger"><Delete topic={topic.data} /></Action>
    </>
  );
  return (
    <Page title={name} within={["Topics", link("topics")]} actions={actions}>
      <Loaded of={topic}>
        {(it) => (
          <>
            <Figures of={{ Records: count(it.records), Size: bytes(it.bytes), Rate: rate(it.rate), Partitions: count(it.partitions), Replicas: it.replicas, Health: <Health of={it} /> }} />
            <Tabs base={["topics", name]} tabs={TABS} />
            {tab === "records" && <Records topic={name} partitions={it.partitions} />}
            {tab === "partitions" && <Partitions name={name} />}
            {tab === "settings" && <Settings owner={{ topic: name }} />}
            {tab === "readers" && <Readers name={name} />}
            {!Object.hasOwn(TABS, tab) && <Empty title="A topic has no such tab">Choose one of the tabs above.</Empty>}
          </>
        )}
      </Loaded>
    </Page>
  );
}

const records = ({ start, end }: TopicPartitionRow): string | null => (start && end ? String(BigInt(end) - BigInt(start)) : null);

const replicas = ({ replicas, in_sync }: TopicPartitionRow): JSX.Element => (
  <div class="row">
    {replicas.map((id) => <Badge key={id} tone={in_sync.includes(id) ? "plain" : "warn"}>{id}{!in_sync.includes(id) && " out of sync"}</Badge>)}
  </div>
);

const PARTITIONS: Column<TopicPartitionRow>[] = [
  { title: "Partition", value: (it) => it.partition },
  { title: "Leader", value: (it) => it.leader, cell: ({ leader }) => (leader === null ? <Badge tone="bad">offline</Badge> : <a href={link("brokers", leader)}>Broker {leader}</a>) },
  { title: "Replicas", cell: replicas },
  long("First offset", (it) => it.start),
  long("Next offset", (it) => it.end),
  long("Records", records),
  { title: "Size", numeric: true, value: (it) => it.bytes, cell: (it) => bytes(it.bytes) },
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => rate(it.rate) },
];

function Partitions({ name }: { name: string }): JSX.Element {
  return (
    <Loaded of={useRead("topics.partitions", { name }, 2000)}>
      {(it) => (
        <>
          <Gaps of={it.gaps} />
          <Plot title="Records written" points={it.rate} format={rate} />
          <Table name="partitions" rows={it.partitions} columns={PARTITIONS} empty="The brokers still create them." />
        </>
      )}
    </Loaded>
  );
}

const READERS: Column<TopicReader>[] = [
  { title: "Group", value: (it) => it.group, cell: (it) => named("groups", it.group) },
  { title: "State", value: (it) => it.state, cell: (it) => <State of={it.state} /> },
  { title: "Kind", value: (it) => it.kind },
  { title: "Members", numeric: true, value: (it) => it.members },
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => rate(it.rate) },
  long("Lag", (it) => it.lag),
];

function Readers({ name }: { name: string }): JSX.Element {
  const empty = <>No group that you may see reads this topic. To start one, run <code>{command("consume", name, "--group", "my-group")}</code></>;
  // A broker that does not answer also keeps its groups out of the list.
  const gaps = useRead("topics.partitions", { name }, 2000).data?.gaps ?? [];
  return (
    <Loaded of={useRead("topics.readers", { name }, 2000)}>
      {(rows) => (
        <>
          <Gaps of={gaps} />
          <Table name="readers" rows={rows} columns={READERS} id={(it) => it.group} empty={empty} />
        </>
      )}
    </Loaded>
  );
}
