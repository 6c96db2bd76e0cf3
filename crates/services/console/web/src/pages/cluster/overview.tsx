// The first page. Each part has a call of its own, so a slow or forbidden one holds up no other.
import type { ComponentChildren, JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { type Failed, type Reading, reload, useRead } from "../../api";
import { bytes, command, compact, count, counted, rate } from "../../format";
import type { BrokerRow } from "../../types";
import { Count, LagOf } from "../../ui/counts";
import { Badge, Card, Code, Figures, Page } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Empty, Loaded } from "../../ui/states";
import { FlowCard } from "../flow";
import { Health, Verdict } from "./health";
import { Disk, Meter, State, used } from "./parts";

const BROKERS_SHOWN = 12;
/** A voter that is silent for longer counts as down, as in the health check. */
const SILENT_MAX_MS = 3000;

export function Overview(): JSX.Element {
  const { data: id, error } = useRead("cluster.id", {}, 5000);
  const isDown = error?.status === 503;
  return (
    <Page title="Overview" actions={id && !isDown && <span class="muted">Cluster <code>{id}</code></span>}>
      {isDown ? <Down error={error} /> : <Running />}
    </Page>
  );
}

function Down({ error }: { error: Failed }): JSX.Element {
  const { bootstrap } = useAbout();
  return (
    <>
      <Verdict tone="bad" title="The console cannot reach the cluster." note={error.message} />
      <Card title="Troubleshooting" actions={<button type="button" onClick={reload}>Try again</button>}>
        <ol class="steps">
          {error.remedy && <li>{error.remedy}</li>}
          <li>
            Check that a broker is running at <code>{bootstrap}</code>. Run this on the console's machine:
            <Code text={command("cluster", "health", "--bootstrap-server", bootstrap)} />
          </li>
          <li>If the address is wrong, start the console with another <code>--bootstrap-server</code>.</li>
          <li>Check that the console can reach the address in each broker's <code>advertised.listeners</code>. In a container, <code>localhost</code> is the container itself.</li>
          <li>If the brokers use TLS or SASL, give the console the setting <code>client.security.protocol</code>.</li>
        </ol>
        <p class="muted">This page keeps trying, and shows the cluster as soon as a broker answers.</p>
      </Card>
    </>
  );
}

function Running(): JSX.Element {
  const overview = useRead("cluster.overview", {}, 2000);
  const past = useRead("history.cluster", {}, 2000).data;
  const brokers = useRead("brokers.list", { with_replicas: false }, 10_000);
  const { data } = overview;
  const up = brokers.data?.filter((it) => it.state !== "down").length;
  return (
    <>
      <Health />
      <Figures
        of={{
          Brokers: brokers.data && up !== brokers.data.length ? <span class="bad">{up} of {brokers.data.length}</span> : count(up),
          Topics: count(data?.topics),
          Partitions: count(data?.partitions),
          "Consumer groups": count(data?.groups),
          Records: <Count of={data?.records} format={(it) => compact(Number(it))} />,
          Size: bytes(data?.bytes),
        }}
      />
      <p class="muted">These figures leave out internal topics, and the size counts one replica of each partition.{data?.records?.is_estimate && " ≈ marks an estimate from offsets."}</p>
      {data?.gaps.map((gap) => <div key={gap} class="notice warn">{gap}</div>)}
      <FlowCard />
      <div class="columns">
        <Plot title="Records written" points={past?.rate ?? []} format={rate} />
        <Plot title="Total consumer lag" points={past?.lag ?? []} format={compact} />
      </div>
      <Loaded of={overview}>
        {({ busiest, behind }) => (
          <div class="columns">
            <Ranking title="Busiest topics" section="topics" rows={busiest.map((it) => ({ ...it, shown: rate(it.value) }))}>
              <Empty title="No topics yet">Create one under <a href={link("topics")}>Topics</a>.</Empty>
            </Ranking>
            <Ranking title="Highest consumer lag" section="groups" rows={behind.map(({ name, lag }) => ({ name, value: Number(lag.records?.value ?? 0), shown: <LagOf of={lag} /> }))}>
              <Empty title="No committed offsets yet">A consumer group appears here when it commits its first offset.</Empty>
            </Ranking>
          </div>
        )}
      </Loaded>
      <Nodes brokers={brokers} />
    </>
  );
}

interface RankingProps {
  title: string;
  section: string;
  rows: { name: string; value: number | null; shown: ComponentChildren }[];
  /** Stands in for an empty list. */
  children: ComponentChildren;
}

function Ranking({ title, section, rows, children }: RankingProps): JSX.Element {
  return (
    <Card title={title} actions={<a href={link(section)}>All {section}</a>}>
      {rows.length === 0 ? children : (
        <ol class="ranking" aria-label={title}>
          {rows.map(({ name, value, shown }) => (
            <li key={name}>
              <a href={link(section, name)} title={name}>{name}</a>
              <span class="numeric">{shown}</span>
              <Meter share={(value ?? 0) / (rows[0]?.value || 1)} />
            </li>
          ))}
        </ol>
      )}
    </Card>
  );
}

function Nodes({ brokers }: { brokers: Reading<BrokerRow[]> }): JSX.Element {
  const { data, error } = useRead("brokers.quorum", {}, 10_000);
  const quorum = error ? undefined : data;
  const voters = quorum?.members.filter((it) => it.role !== "observer") ?? [];
  const lag = Math.max(...voters.map((it) => it.lag ?? 0));
  const silent = voters.filter((it) => it.role !== "leader" && (it.lag === null || (it.silent_ms ?? Infinity) > SILENT_MAX_MS));
  const progress = lag ? ` The slowest has a metadata lag of ${count(lag)}.` : " All have the latest metadata.";
  const node = (broker: BrokerRow): JSX.Element => {
    const fullest = broker.folders.toSorted((a, b) => (b.error ? 2 : used(b) ?? 0) - (a.error ? 2 : used(a) ?? 0))[0];
    return (
      <li key={broker.id}>
        <div class="row">
          <a href={link("brokers", broker.id)}>Broker {broker.id}</a>
          <State of={broker} />
          {quorum?.leader === broker.id && <Badge>controller</Badge>}
        </div>
        <span class="muted">{broker.address}{broker.rack && ` · rack ${broker.rack}`}</span>
        {fullest && <Disk of={fullest} />}
      </li>
    );
  };
  return (
    <Card title="Brokers" actions={<a href={link("brokers")}>All brokers</a>}>
      <Loaded of={brokers}>
        {(rows) => <ul class="nodes">{rows.toSorted((a, b) => +(b.state === "down") - +(a.state === "down")).slice(0, BROKERS_SHOWN).map(node)}</ul>}
      </Loaded>
      {quorum && (
        <p class="muted">
          Node {quorum.leader} leads a quorum of {counted(voters.length, "voter")}.
          {voters.length > 1 && (silent.length > 0 ? ` It has not heard from ${counted(silent.length, "voter")}.` : progress)}
        </p>
      )}
    </Card>
  );
}
