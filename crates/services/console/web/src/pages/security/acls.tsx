// The ACLs. A preset gives all the permissions that one kind of client needs.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { link } from "../../address";
import { call, useRead } from "../../api";
import { command, counted } from "../../format";
import { onCluster, useDenial } from "../../permissions";
import type { AclEntry } from "../../types";
import { Action, Form } from "../../ui/action";
import { Check, Choice, Field } from "../../ui/fields";
import { Badge, Card, Code } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";

const CLUSTER = "kafka-cluster";
const AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin";
const KINDS: Record<string, string> = {
  topic: "Topic",
  group: "Group",
  cluster: "Cluster",
  "transactional-id": "Transactional id",
  "delegation-token": "Delegation token",
  user: "User",
};

/** The title of each preset, and its operations by the type of resource. */
const PRESETS: Record<string, [string, Record<string, string[]>]> = {
  producer: ["Producer", { topic: ["write", "describe"] }],
  consumer: ["Consumer", { topic: ["read", "describe"], group: ["read"] }],
  transactional: ["Transactional producer", { topic: ["write", "describe"], "transactional-id": ["write", "describe"] }],
  observer: ["Observer (metadata only)", { cluster: ["describe", "describe-configs"], topic: ["describe", "describe-configs"], group: ["describe"], "transactional-id": ["describe"] }],
};

/** One line of `headwater acl`. The operation may be a list with commas. */
function line(verb: string, { principal, operation, kind, name, is_prefix, denies, host }: AclEntry): string {
  const options = [is_prefix && "--prefix", denies && "--deny", ...(host === "*" ? [] : ["--host", host])];
  const words = [principal, operation, kind, kind !== "cluster" && name];
  return command("acl", verb, ...([principal, name].some((it) => it.startsWith("-")) ? [...options, "--", ...words] : [...words, ...options]));
}

const matches = ({ kind, name, is_prefix }: AclEntry, topic: string): boolean =>
  kind === "topic" && (is_prefix ? topic.startsWith(name) : name === topic || name === "*");

/** All ACLs, or those that apply to one topic. */
export function Acls({ topic }: { topic?: string }): JSX.Element {
  const chosen = (all: AclEntry[]): AclEntry[] => (topic === undefined ? all : all.filter((it) => matches(it, topic)));
  // Repeating a denied call would fill the audit log.
  const everyMs = useDenial(onCluster("DESCRIBE")) ? undefined : 5000;
  return (
    <Loaded of={useRead("acls.list", {}, everyMs)}>
      {({ entries, operations }) => (entries ? <List entries={chosen(entries)} {...{ operations, topic }} /> : <NoAuthorizer />)}
    </Loaded>
  );
}

function NoAuthorizer(): JSX.Element {
  return (
    <Card title="ACLs are not enabled">
      <p>The cluster has no authorizer, so every client has full access. To enable one, add these settings to every node, and restart the nodes one by one.</p>
      <Code text={AUTHORIZER} />
      <p class="muted">
        The cluster then denies everything that no ACL allows. So list your own principal and those of the nodes in <code>super.users</code>, separated by semicolons.
        Clients need a listener with SASL or with certificates, or they all count as <code>User:ANONYMOUS</code>.
      </p>
    </Card>
  );
}

function resource({ kind, name, is_prefix }: AclEntry): JSX.Element | string {
  if (is_prefix) return <>{name} <Badge>prefix</Badge></>;
  if (name === "*") return <Badge>all</Badge>;
  return kind === "topic" || kind === "group" ? <a href={link(`${kind}s`, name)}>{name}</a> : name;
}

interface Props {
  operations: Record<string, string[]>;
  topic?: string;
}

function List({ entries, operations, topic }: Props & { entries: AclEntry[] }): JSX.Element {
  return (
    <Table
      name="ACLs"
      rows={entries}
      id={(it) => JSON.stringify(it)}
      search={<Action label="Add ACLs" tone="primary" needs={onCluster("ALTER")}><Add {...{ operations, topic }} /></Action>}
      empty="Only super users have access, unless allow.everyone.if.no.acl.found is set. Add an ACL to grant a user a permission."
      columns={[
        { title: "Principal", value: (it) => it.principal },
        { title: "Permission", value: (it) => (it.denies ? "deny" : "allow"), cell: (it) => <Badge tone={it.denies ? "bad" : "good"}>{it.denies ? "deny" : "allow"}</Badge> },
        { title: "Operation", value: (it) => it.operation },
        { title: "Resource type", value: (it) => it.kind },
        { title: "Resource name", value: (it) => it.name, cell: resource },
        { title: "Host", value: (it) => (it.host === "*" ? "any" : it.host) },
        { title: "Actions", numeric: true, cell: (it) => <Action label="Remove" title="Remove ACL" tone="danger" needs={onCluster("ALTER")}><Remove entry={it} /></Action> },
      ]}
    />
  );
}

function Add({ operations, topic }: Props): JSX.Element {
  const [who, setWho] = useState("");
  const [preset, setPreset] = useState("producer");
  const [names, setNames] = useState<Record<string, string>>(topic === undefined ? {} : { topic });
  const [isPrefix, setPrefix] = useState(false);
  const [host, setHost] = useState("");
  const [kind, setKind] = useState("topic");
  const [chosen, setChosen] = useState<string[]>([]);
  const [denies, setDenies] = useState(false);
  const offered = [...(operations[kind] ?? []), "all"];
  const isCustom = preset === "custom";
  const nameOf = (kind: string): string => (kind === "cluster" ? CLUSTER : (names[kind] ?? (preset === "observer" ? "*" : "")));
  const grants = Object.entries(PRESETS[preset]?.[1] ?? { [kind]: offered.filter((it) => chosen.includes(it)) });
  const entry = (kind: string, operation: string): AclEntry => ({
    principal: who.includes(":") ? who.trim() : `User:${who.trim() || "NAME"}`,
    operation,
    kind,
    name: nameOf(kind).trim() || "NAME",
    // As a prefix, a star would match only the names that begin with one.
    is_prefix: isPrefix && kind !== "cluster" && nameOf(kind).trim() !== "*",
    denies: isCustom && denies,
    host: host.trim() || "*",
  });
  const isComplete = who.trim() && grants.every(([kind, all]) => nameOf(kind).trim() && all.length);
  const run = async (): Promise<string> => {
    const entries = grants.flatMap(([kind, all]) => all.map((operation) => entry(kind, operation)));
    await call("acls.add", entries);
    return `Added ${counted(entries.length, "ACL")}.`;
  };
  const named = grants.filter(([kind]) => kind !== "cluster");
  return (
    <Form submit="Add" command={grants.map(([kind, all]) => line("add", entry(kind, all.join(",") || "OPERATIONS"))).join("\n")} disabled={!isComplete} run={run}>
      <div class="fields">
        <Field label="Principal" value={who} set={setWho} placeholder="User:alice" hint="User:* is everyone." />
        <Choice label="Preset" value={preset} set={setPreset} options={[...Object.entries(PRESETS).map(([name, [title]]) => [name, title] as const), ["custom", "Custom"]]} />
      </div>
      {isCustom && (
        <>
          <Choice label="Resource type" value={kind} set={setKind} options={Object.entries(KINDS)} />
          <div class="row" role="group" aria-label="Operations">
            {offered.map((it) => <Check key={it} label={it} value={chosen.includes(it)} set={(isOn) => setChosen(isOn ? [...chosen, it] : chosen.filter((other) => other !== it))} />)}
          </div>
          <Check label="Deny instead. A deny overrides every allow." value={denies} set={setDenies} />
        </>
      )}
      {named.length > 0 && (
        <>
          <div class="fields">
            {named.map(([kind]) => <Field key={kind} label={KINDS[kind] ?? kind} value={nameOf(kind)} set={(name) => setNames({ ...names, [kind]: name })} hint="A name, or * for all." />)}
          </div>
          <Check label="Treat each name as a prefix" value={isPrefix} set={setPrefix} />
        </>
      )}
      <Field label="Only from this IP address or subnet" value={host} set={setHost} placeholder="Any" />
    </Form>
  );
}

function Remove({ entry }: { entry: AclEntry }): JSX.Element {
  const run = async (): Promise<string> => {
    await call("acls.remove", entry);
    return `Removed an ACL of ${entry.principal}.`;
  };
  return (
    <Form submit="Remove" confirm={entry.principal} command={line("remove", entry)} run={run}>
      <p>
        This ACL {entry.denies ? "denies" : "allows"} <strong>{entry.principal}</strong> the operation <strong>{entry.operation}</strong> on {entry.kind} <strong>{entry.name}</strong>
        {entry.is_prefix && " as a prefix"}{entry.host !== "*" && `, from ${entry.host}`}. All other ACLs stay.
      </p>
    </Form>
  );
}
