// One group: its lag over time, and the tabs of its offsets, topics and members.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { useRead } from "../../api";
import { compact, count, counted, rate } from "../../format";
import { onGroup, onTopic } from "../../permissions";
import type { GroupDetails, GroupMemberRow, GroupOffset, GroupTopic } from "../../types";
import { Action } from "../../ui/action";
import { Estimates, LAG, LagOf } from "../../ui/counts";
import { Gaps } from "../../ui/gaps";
import { Figures, Page, Tabs } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Delete, DeleteOffsets, Reset } from "./actions";
import { State, long, named } from "./cells";
import { DeadLetterProblems, SHARE_OFFSETS } from "./shares";

const TABS = { offsets: "Offsets", topics: "Topics", members: "Members" };
const NO_OFFSETS = "The group has no committed offsets and no assigned partitions.";

const TOPIC: Column<{ topic: string }> = { title: "Topic", value: (it) => it.topic, cell: (it) => named("topics", it.topic) };

const OFFSETS: Column<GroupOffset>[] = [
  TOPIC,
  { title: "Partition", value: (it) => it.partition },
  { title: "Consumer", value: (it) => it.client_id, cell: (it) => (it.client_id === null ? null : <>{it.client_id} <span class="muted">{it.host}</span></>) },
  long("Start offset", (it) => it.start),
  long("Committed offset", (it) => it.committed),
  long("End offset", (it) => it.end),
  LAG,
];

const TOPICS: Column<GroupTopic>[] = [
  TOPIC,
  { title: "Partitions", numeric: true, value: (it) => it.partitions },
  { title: "Produce rate", numeric: true, value: (it) => it.written, cell: (it) => rate(it.written) },
  { title: "Consume rate", numeric: true, value: (it) => it.read, cell: (it) => rate(it.read) },
  LAG,
];

const assignment = (member: GroupMemberRow): JSX.Element[] =>
  Object.entries(member.assignment).map(([topic, partitions]) => (
    <div key={topic}><a href={link("topics", topic)}>{topic}</a> <span class="muted">{partitions?.join(", ")}</span></div>
  ));

const MEMBERS: Column<GroupMemberRow>[] = [
  { title: "Client id", value: (it) => it.client_id },
  { title: "Host", value: (it) => it.host },
  { title: "Member id", value: (it) => it.id, cell: (it) => <>{it.id}{it.instance_id && <div class="muted">instance {it.instance_id}</div>}</> },
  { title: "Partitions", cell: (it) => (Object.keys(it.assignment).length ? assignment(it) : null) },
];

export function Group({ name, tab = "offsets" }: { name: string; tab?: string }): JSX.Element {
  const group = useRead("groups.describe", { name }, 2000);
  const actions = group.data && (
    <>
      {group.data.offsets.length > 0 && <Action label="Reset offsets" needs={onGroup("READ", name)}><Reset name={name} group={group.data} /></Action>}
      <Action label="Delete group" tone="danger" needs={onGroup("DELETE", name)}><Delete name={name} group={group.data} /></Action>
    </>
  );
  return (
    <Page title={name} within={["Consumer groups", link("groups")]} actions={actions}>
      <Loaded of={group}>{(group) => <Details {...{ name, tab, group }} />}</Loaded>
    </Page>
  );
}

function Details({ name, tab, group }: { name: string; tab: string; group: GroupDetails }): JSX.Element {
  const { coordinator, assignor, offsets, topics, members } = group;
  const forget: Column<GroupTopic> = {
    title: "Actions",
    numeric: true,
    cell: ({ topic }) => <Action label="Delete offsets" title={`Delete the offsets in ${topic}`} needs={[onGroup("DELETE", name), onTopic("READ", topic)]}><DeleteOffsets group={name} topic={topic} owner={group.owner} /></Action>,
  };
  const topicColumns = useAbout().is_read_only ? TOPICS : [...TOPICS, forget];
  const isShare = group.kind === "share";
  const figures = {
    State: <State of={group.state} />,
    Lag: <LagOf of={group.lag} />,
    Rate: rate(group.rate),
    Members: count(members.length),
    Type: group.kind,
    Coordinator: coordinator === null ? "–" : <a href={link("brokers", coordinator)}>Broker {coordinator}</a>,
  };
  return (
    <>
      <Gaps of={group.gaps} />
      <Figures of={figures} />
      <DeadLetterProblems of={offsets} />
      {group.lag.out_of_range > 0 && (
        <div class="notice warn">
          The committed offset is out of range in {counted(group.lag.out_of_range, "partition")}: the records were deleted, or the log was truncated or recreated.
          {isShare ? " The group waits there until you reset its offsets." : " Reset the offsets, or the consumers' auto.offset.reset decides where they continue."}
        </div>
      )}
      {(group.lag.records !== null || group.lag.is_partial) && <Plot title="Lag over time" points={group.past_lag} format={compact} />}
      <Tabs base={["groups", name]} tabs={TABS} />
      {tab === "offsets" && <Table name="offsets" rows={offsets} columns={isShare ? SHARE_OFFSETS : OFFSETS} search={topics.length > 1} empty={NO_OFFSETS} />}
      {tab === "topics" && <Table name="topics" rows={topics} columns={topicColumns} id={(it) => it.topic} empty={NO_OFFSETS} />}
      {tab !== "members" && <Estimates of={[group.lag.records]} />}
      {tab === "members" && <Table name="members" rows={members} columns={MEMBERS} id={(it) => it.id} empty="Start a consumer of this group, and it appears here." />}
      {tab === "members" && assignor && members.length > 0 && <p class="muted">Assignor: <code>{assignor}</code></p>}
      {!Object.hasOwn(TABS, tab) && <Empty title="This tab does not exist">Choose one of the tabs above.</Empty>}
    </>
  );
}
