// The mirrors of the cluster. The page only reads, and gives the commands that change them.
import type { JSX } from "preact";
import { link } from "../../address";
import { useRead } from "../../api";
import { command, count, duration } from "../../format";
import type { Mirror, MirrorFinding, MirroredTopic } from "../../types";
import { Badge, Card, Code, Figures, Page, type Tone } from "../../ui/layout";
import { Empty, Loaded, Words } from "../../ui/states";
import { Table } from "../../ui/table";

const TONES: Record<string, Tone | undefined> = { MIRRORING: "good", PAUSED: "warn", STOPPING: "warn", RECOVERING: "warn", FAILED: "bad" };

const stateBadge = ({ state }: { state: string }): JSX.Element => <Badge tone={TONES[state] ?? "plain"}>{state}</Badge>;

export function Mirrors(): JSX.Element {
  const mirrors = useRead("mirrors.list", {}, 3000);
  const none = (
    <Empty title="No mirrors">
      <Words text="A mirror copies another cluster with the same offsets. Create one with `headwater mirror create NAME --source HOST:PORT`." />
    </Empty>
  );
  return (
    <Page title="Mirrors">
      <Loaded of={mirrors}>{(all) => (all.length ? all.map((it) => <Report key={it.name} of={it} />) : none)}</Loaded>
    </Page>
  );
}

function Report({ of: mirror }: { of: Mirror }): JSX.Element {
  const { name, topics, findings, seconds_left: seconds } = mirror;
  return (
    <Card title={name} actions={stateBadge(mirror)}>
      <p class="muted"><span class="long-name">Source: {mirror.source?.replaceAll(",", ", ")} (cluster {mirror.source_cluster_id})</span></p>
      <Figures of={{ Lag: count(mirror.lag), "Time left": duration(seconds === null ? null : seconds * 1000), Topics: count(topics.length) }} />
      {findings.length > 0 && <Findings name={`findings of ${name}`} rows={findings} />}
      <Topics name={`topics of ${name}`} rows={topics} />
      {mirror.state !== "STOPPED" && (
        <div class="field">
          <small class="muted">To see the plan of a cut-over, run</small>
          <Code text={command("mirror", "stop", name)} />
        </div>
      )}
    </Card>
  );
}

function Findings({ name, rows }: { name: string; rows: MirrorFinding[] }): JSX.Element {
  const message = (it: MirrorFinding): JSX.Element => (
    <span class="long-name"><Words text={it.message ?? "You need the ALTER permission on the cluster to see the details."} /></span>
  );
  return (
    <Table
      name={name}
      rows={rows.toSorted((a, b) => Number(b.is_blocker) - Number(a.is_blocker))}
      empty=""
      columns={[
        { title: "Finding", value: (it) => it.kind },
        { title: "Blocks a cut-over", value: (it) => (it.is_blocker ? "yes" : "no") },
        { title: "Subject", value: (it) => it.subject, cell: (it) => <span class="long-name">{it.subject || "–"}</span> },
        { title: "Details", cell: message },
      ]}
    />
  );
}

function Topics({ name, rows }: { name: string; rows: MirroredTopic[] }): JSX.Element {
  return (
    <Table
      name={name}
      rows={rows.toSorted((a, b) => Number(b.failure !== null) - Number(a.failure !== null))}
      search={rows.length > 0}
      empty="A topic appears here once the mirror has created it, if you may describe it."
      columns={[
        { title: "Topic", value: (it) => it.name, cell: (it) => <a class="long-name" href={link("topics", it.name)}>{it.name}</a> },
        { title: "State", value: (it) => it.state, cell: stateBadge },
        { title: "Partitions", numeric: true, value: (it) => it.partitions },
        { title: "Lag", numeric: true, value: (it) => it.lag, cell: (it) => count(it.lag) },
        { title: "Failure", value: (it) => it.failure, cell: (it) => it.failure && <span class="long-name"><Words text={it.failure} /></span> },
      ]}
    />
  );
}
