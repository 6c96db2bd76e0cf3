// The list of topics, and the way to one of them.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useParam } from "../../address";
import { useRead } from "../../api";
import { bytes, count, rate } from "../../format";
import type { TopicList, TopicRow } from "../../types";
import { Action } from "../../ui/action";
import { Estimates, countColumn } from "../../ui/counts";
import { Check } from "../../ui/fields";
import { Gaps } from "../../ui/gaps";
import { Figures, Page } from "../../ui/layout";
import { Owned } from "../../ui/owner";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Create } from "./actions";
import { Health, Topic, health } from "./topic";

const COLUMNS: Column<TopicRow>[] = [
  { title: "Name", value: (it) => it.name, cell: (it) => <Owned section="topics" {...it} /> },
  { title: "Health", value: health, cell: (it) => <Health of={it} /> },
  countColumn("Records", (it) => it.records),
  { title: "Size", numeric: true, value: (it) => it.bytes, cell: (it) => bytes(it.bytes) },
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => <span class={it.rate ? "" : "muted"}>{rate(it.rate)}</span> },
  { title: "Partitions", numeric: true, value: (it) => it.partitions },
  { title: "Replication factor", numeric: true, value: (it) => it.replicas },
];

export function Topics({ path: [name, tab] }: { path: string[] }): JSX.Element {
  return name === undefined ? <All /> : <Topic name={name} tab={tab} />;
}

function All(): JSX.Element {
  const list = useRead("topics.list", {}, 2000);
  return (
    <Page title="Topics" actions={<Action label="Create topic" tone="primary"><Create /></Action>}>
      <Loaded of={list}>{(list) => <List {...list} />}</Loaded>
    </Page>
  );
}

function List({ topics, gaps }: TopicList): JSX.Element {
  const [internal, setInternal] = useParam("internal");
  const rows = useMemo(() => (internal ? topics : topics.filter((it) => !it.is_internal)), [topics, internal]);
  const sum = (value: (topic: TopicRow) => number | null): number | null =>
    rows.some((it) => value(it) !== null) ? rows.reduce((sum, it) => sum + (value(it) ?? 0), 0) : null;
  return (
    <>
      <Gaps of={gaps} />
      {rows.length > 0 && (
        <Figures of={{ Topics: count(rows.length), Partitions: count(sum((it) => it.partitions)), Size: bytes(sum((it) => it.bytes)), Rate: rate(sum((it) => it.rate)) }} />
      )}
      <Table
        name="topics"
        rows={rows}
        columns={COLUMNS}
        id={(it) => it.name}
        search={<Check label="Show internal topics" value={!!internal} set={(on) => setInternal(on ? "1" : "")} />}
        empty="Create a topic, or ask for the DESCRIBE permission on one. The list shows only the topics that you may describe."
      />
      <Estimates of={rows.map((it) => it.records)} />
      {rows.length > 0 && <p class="muted">Sizes count one replica of each partition.</p>}
    </>
  );
}
