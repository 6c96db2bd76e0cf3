// The list of groups, and the way to one of them.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useParam } from "../../address";
import { useRead } from "../../api";
import { count, rate } from "../../format";
import type { GroupList, GroupRow } from "../../types";
import { Estimates, LAG, LagOf, sum } from "../../ui/counts";
import { Check } from "../../ui/fields";
import { Gaps } from "../../ui/gaps";
import { Figures, Page } from "../../ui/layout";
import { Owned } from "../../ui/owner";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { State, named } from "./cells";
import { Group } from "./group";

/** A row names so many of its topics. */
const TOPICS_SHOWN = 2;

const internalLast = (a: string, b: string): number => +a.startsWith("_") - +b.startsWith("_");

const topics = ({ topics }: GroupRow): JSX.Element => (
  <>
    {topics.toSorted(internalLast).slice(0, TOPICS_SHOWN).map((name) => <div key={name}>{named("topics", name)}</div>)}
    {topics.length > TOPICS_SHOWN && <div class="muted">and {count(topics.length - TOPICS_SHOWN)} more</div>}
  </>
);

const COLUMNS: Column<GroupRow>[] = [
  { title: "Name", value: (it) => it.name, cell: (it) => <Owned section="groups" {...it} /> },
  { title: "State", value: (it) => it.state, cell: (it) => <State of={it.state} /> },
  LAG,
  { title: "Rate", numeric: true, value: (it) => it.rate, cell: (it) => <span class={it.rate ? "" : "muted"}>{rate(it.rate)}</span> },
  { title: "Members", numeric: true, value: (it) => it.members },
  { title: "Type", value: (it) => it.kind },
  { title: "Topics", value: (it) => it.topics.join(" "), cell: topics },
];

export function Groups({ path: [name, tab] }: { path: string[] }): JSX.Element {
  return name === undefined ? <All /> : <Group name={name} tab={tab} />;
}

function All(): JSX.Element {
  const list = useRead("groups.list", {}, 2000);
  return <Page title="Consumer groups"><Loaded of={list}>{(list) => <List {...list} />}</Loaded></Page>;
}

function List({ groups: all, gaps }: GroupList): JSX.Element {
  // The lag of a query or a sink matters, so the list has them at first.
  const [internal, setInternal] = useParam("internal", "1");
  const groups = useMemo(() => (internal === "0" ? all.filter((it) => !it.owner) : all), [all, internal]);
  const choice = <Check label="Show internal groups" value={internal !== "0"} set={(on) => setInternal(on ? "1" : "0")} />;
  const is_partial = gaps.length > 0 || groups.some((it) => it.lag.is_partial);
  const figures = {
    Groups: count(groups.length),
    "With members": count(groups.filter((it) => it.members > 0).length),
    "With lag": count(groups.filter((it) => Number(it.lag.records?.value) > 0).length),
    "Total lag": <LagOf of={{ records: sum(groups.map((it) => it.lag.records)), out_of_range: 0, is_partial }} />,
  };
  const empty = <>There is no consumer group that you may describe. To start one, run <code>headwater consume TOPIC --group my-group</code></>;
  return (
    <>
      <Gaps of={gaps} />
      {groups.length > 0 && <Figures of={figures} />}
      <Table name="groups" rows={groups} columns={COLUMNS} id={(it) => it.name} search={choice} empty={groups.length < all.length ? "All groups belong to services." : empty} />
      <Estimates of={groups.map((it) => it.lag.records)} />
    </>
  );
}
