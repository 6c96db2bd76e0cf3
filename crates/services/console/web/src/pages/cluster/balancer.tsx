// The automatic balancer: its moves and their reasons, and the preview of a loss.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { link } from "../../address";
import { useRead } from "../../api";
import { bytes, count } from "../../format";
import type { BalancerPlan, BalancerPreview, BalancerStatus } from "../../types";
import { Choice } from "../../ui/fields";
import { Card, Figures, Page } from "../../ui/layout";
import { Loaded, Words } from "../../ui/states";
import { Table } from "../../ui/table";
import { brokerLink, partitionLink } from "./parts";

const SWITCH_ON = "The balancer moves nothing. `headwater config alter --cluster --set confluent.balancer.enable=true` turns it on.";

export function Balancer(): JSX.Element {
  const status = useRead("balancer.status", {}, 3000);
  return (
    <Page title="Balancer" within={["Brokers", link("brokers")]}>
      <Loaded of={status}>{(it) => <Status of={it} />}</Loaded>
      <Loss />
    </Page>
  );
}

function Status({ of }: { of: BalancerStatus }): JSX.Element {
  const running = of.broker === null ? {} : { "Runs on": `Broker ${of.broker}`, "Running moves": count(of.running_count), "Planned moves": count(of.planned_count) };
  return (
    <>
      <Figures of={{ State: of.state, ...running }} />
      {["off", "reporting"].includes(of.state) && <div class="notice"><Words text={SWITCH_ON} /></div>}
      <Plan of={of.plan} loads="loads" moves="moves" />
    </>
  );
}

function Loss(): JSX.Element {
  const brokers = useRead("brokers.list", { with_replicas: false }).data ?? [];
  const racks = [...new Set(brokers.flatMap((it) => it.rack ?? []))];
  const losses = [
    ...brokers.map(({ id }) => ({ name: `Broker ${id}`, input: { brokers: [id], racks: [] } })),
    ...racks.map((rack) => ({ name: `Rack ${rack}`, input: { brokers: [], racks: [rack] } })),
  ];
  const [chosen, setChosen] = useState("");
  const input = losses.find((it) => it.name === chosen)?.input ?? null;
  const preview = useRead("balancer.preview", input);
  return (
    <Card title="Preview a loss">
      <Choice label="Broker or rack" value={chosen} set={setChosen} options={[["", "Choose one"], ...losses.map((it) => it.name)]} />
      {input && <Loaded of={preview}>{(it) => <Preview of={it} />}</Loaded>}
    </Card>
  );
}

function Preview({ of }: { of: BalancerPreview }): JSX.Element {
  return (
    <>
      <Figures of={{ "Offline partitions": count(of.offline), "Below min ISR": count(of.under_min_isr), "Partitions to heal": count(of.planned_count), "To copy": bytes(of.bytes) }} />
      {of.keeps_quorum === false && <div class="notice bad">The quorum loses its majority, so no leader is elected and nothing heals.</div>}
      {of.keeps_quorum === null && <div class="notice warn">The effect on the quorum is unknown.</div>}
      <Plan of={of.plan} loads="loads after healing" moves="healing moves" />
    </>
  );
}

function Plan({ of, loads, moves }: { of: BalancerPlan; loads: string; moves: string }): JSX.Element {
  return (
    <>
      {of.problems.map((it) => <div key={it.message} class={it.needs_operator ? "notice warn" : "notice"}><Words text={it.message} /></div>)}
      {of.brokers.length > 0 && (
        <Table
          name={loads}
          rows={of.brokers}
          empty=""
          columns={[
            { title: "Broker", value: (it) => it.id, cell: (it) => brokerLink(it.id) },
            { title: "Replicas", numeric: true, value: (it) => it.replicas, cell: (it) => count(it.replicas) },
            { title: "Preferred leaders", numeric: true, value: (it) => it.leaders, cell: (it) => count(it.leaders) },
            { title: "Size", numeric: true, value: (it) => it.bytes, cell: (it) => bytes(it.bytes) },
            { title: "Disk load in %", numeric: true, value: (it) => it.disk_percent, cell: (it) => count(it.disk_percent) },
            { title: "Traffic per second", numeric: true, value: (it) => it.bytes_per_second, cell: (it) => bytes(it.bytes_per_second) },
          ]}
        />
      )}
      {of.moves.length > 0 && (
        <Table
          name={moves}
          rows={of.moves}
          empty=""
          columns={[
            { title: "Partition", value: (it) => it.partition, cell: (it) => partitionLink(it.partition) },
            { title: "From", value: (it) => it.from.join(", ") },
            { title: "To", value: (it) => it.to.join(", ") },
            { title: "Bytes", numeric: true, value: (it) => it.bytes, cell: (it) => bytes(it.bytes) },
            { title: "Status", value: (it) => it.status },
            { title: "Reason", value: (it) => it.reason },
          ]}
        />
      )}
    </>
  );
}
