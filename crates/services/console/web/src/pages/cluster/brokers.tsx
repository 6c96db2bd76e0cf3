// The brokers, the quorum and the disks, and the page of one broker.
import type { JSX } from "preact";
import { link } from "../../address";
import { type Reading, useRead } from "../../api";
import { bytes, count, duration } from "../../format";
import type { BrokerRow } from "../../types";
import { Badge, Card, Figures, Page } from "../../ui/layout";
import { Settings } from "../../ui/settings";
import { Empty, Loaded, Words } from "../../ui/states";
import { Table } from "../../ui/table";
import { Balancer } from "./balancer";
import { ElectAction } from "./elections";
import { DrainAction, Drains, RunningMoves } from "./moves";
import { Disk, Refused, State, brokerLink, used } from "./parts";
import { ReassignAction } from "./reassign";

const size = ({ folders, replicas }: BrokerRow): number | null =>
  folders.length && replicas !== null && folders.every((it) => !it.error) ? folders.reduce((sum, it) => sum + (it.replica_bytes ?? 0), 0) : null;

/** The brokers come first without their counts, because those need a look at all partitions. */
function useBrokers(): Reading<BrokerRow[]> {
  const quick = useRead("brokers.list", { with_replicas: false });
  const whole = useRead("brokers.list", quick.data || quick.error ? { with_replicas: true } : null, 5000);
  return whole.data ? whole : { data: quick.data, error: whole.error ?? quick.error };
}

export function Brokers({ path: [id] }: { path: string[] }): JSX.Element {
  if (id === "balancer") return <Balancer />;
  return id === undefined ? <List /> : <Broker id={id} />;
}

function List(): JSX.Element {
  const brokers = useBrokers();
  const refusal = brokers.data?.find((it) => it.refusal)?.refusal;
  return (
    <Page title="Brokers" actions={<><a class="button" href={link("brokers", "balancer")}>Balancer</a><ReassignAction /><ElectAction /></>}>
      <Loaded of={brokers}>
        {(rows) => (
          <Table
            name="brokers"
            rows={rows}
            id={(it) => it.id}
            empty="Start a broker."
            columns={[
              { title: "Broker", value: (it) => it.id, cell: (it) => <a href={link("brokers", it.id)}>Broker&nbsp;{it.id}</a> },
              { title: "State", value: (it) => it.state, cell: (it) => <State of={it} /> },
              { title: "Address", value: (it) => it.address },
              { title: "Rack", value: (it) => it.rack },
              { title: "Leaders", numeric: true, value: (it) => it.leaders, cell: (it) => count(it.leaders) },
              { title: "Replicas", numeric: true, value: (it) => it.replicas, cell: (it) => count(it.replicas) },
              { title: "Out of sync", numeric: true, value: (it) => it.out_of_sync, cell: OutOfSync },
              { title: "Size of all replicas", numeric: true, value: size, cell: (it) => bytes(size(it)) },
            ]}
          />
        )}
      </Loaded>
      <Drains />
      <RunningMoves />
      <Quorum />
      {brokers.data && (
        <Card title="Disks">
          {refusal ? <Refused of={refusal} /> : <LogDirectories brokers={brokers.data} />}
        </Card>
      )}
    </Page>
  );
}

const OutOfSync = (broker: BrokerRow): JSX.Element => <span class={broker.out_of_sync ? "warn" : ""}>{count(broker.out_of_sync)}</span>;

function Quorum(): JSX.Element {
  const quorum = useRead("brokers.quorum", {}, 5000);
  return (
    <Card title="Quorum" actions={quorum.data && <span class="muted">Epoch {quorum.data.epoch}</span>}>
      <Loaded of={quorum}>
        {({ members }) => (
          <Table
            name="members"
            rows={members}
            empty="The controller reports none."
            columns={[
              { title: "Node", value: (it) => it.id },
              { title: "Role", value: (it) => it.role, cell: (it) => <Badge tone={it.role === "leader" ? "good" : "plain"}>{it.role}</Badge> },
              { title: "Log end offset", numeric: true, cell: (it) => count(it.log_end) },
              { title: "Lag", numeric: true, value: (it) => it.lag, cell: (it) => count(it.lag) },
              { title: "Since last fetch", numeric: true, value: (it) => it.silent_ms, cell: (it) => duration(it.silent_ms) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function LogDirectories({ brokers }: { brokers: BrokerRow[] }): JSX.Element {
  return (
    <Table
      name="log directories"
      rows={brokers.flatMap(({ id, folders }) => folders.map((it) => ({ ...it, id })))}
      empty="Only a running broker reports its log directories."
      columns={[
        { title: "Broker", value: (it) => it.id, cell: (it) => brokerLink(it.id) },
        { title: "Log directory", value: (it) => it.path, cell: (it) => <code>{it.path}</code> },
        { title: "Replicas", numeric: true, value: (it) => it.replicas, cell: (it) => count(it.replicas) },
        { title: "Size of all replicas", numeric: true, value: (it) => it.replica_bytes, cell: (it) => bytes(it.replica_bytes) },
        { title: "Capacity", numeric: true, value: (it) => it.total_bytes, cell: (it) => bytes(it.total_bytes) },
        { title: "Disk", value: used, cell: (it) => <Disk of={it} /> },
      ]}
    />
  );
}

function Broker({ id }: { id: string }): JSX.Element {
  const brokers = useBrokers();
  const broker = brokers.data?.find((it) => String(it.id) === id);
  return (
    <Page title={`Broker ${id}`} within={["Brokers", link("brokers")]} actions={broker && <DrainAction broker={broker.id} />}>
      <Loaded of={brokers}>
        {() => (broker ? <Details broker={broker} /> : <Empty title={`The cluster has no broker ${id}`}>See the list of <a href={link("brokers")}>brokers</a>.</Empty>)}
      </Loaded>
    </Page>
  );
}

function Details({ broker }: { broker: BrokerRow }): JSX.Element {
  const { id, state, refusal } = broker;
  return (
    <>
      <div class="row"><State of={broker} /><span class="muted">{broker.address}{broker.rack && ` · rack ${broker.rack}`}</span></div>
      <Figures of={{ Leaders: count(broker.leaders), Replicas: count(broker.replicas), "Out of sync": OutOfSync(broker), "Size of all replicas": bytes(size(broker)) }} />
      {state === "down" && <div class="notice bad">The broker is fenced or does not answer. Start it, or drain it if it is permanently lost.</div>}
      {state === "cordoned" && (
        <div class="notice warn">
          <Words text={`The broker gets no new replicas. Once it is empty, stop it and run \`headwater cluster remove ${id}\`. To keep it, run \`headwater config alter --broker ${id} --delete cordoned.log.dirs\`.`} />
        </div>
      )}
      <Drains broker={id} />
      <RunningMoves />
      {state !== "down" && (
        <>
          <Card title="Disks">{refusal ? <Refused of={refusal} /> : <LogDirectories brokers={[broker]} />}</Card>
          <Card title="Settings"><Settings owner={{ broker: id }} /></Card>
        </>
      )}
    </>
  );
}
