// The dialogs that create, grow and delete a topic.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { go, link } from "../../address";
import { call, useRead } from "../../api";
import { command, counted } from "../../format";
import type { TopicRow } from "../../types";
import { Form } from "../../ui/action";
import { Choice, Field } from "../../ui/fields";

const HOUR = 3_600_000;
const RETENTIONS = [["", "Cluster's default"], [`${HOUR}`, "1 hour"], [`${24 * HOUR}`, "1 day"], [`${168 * HOUR}`, "7 days"], [`${720 * HOUR}`, "30 days"], ["-1", "For ever"]] as const;
const POLICIES = [["", "Cluster's default"], ["delete", "Delete old records"], ["compact", "Keep the last of each key"], ["compact,delete", "Both"]] as const;

const unlessCount = (text: string, least: number, most: number): string | null =>
  text === "" || (/^\d+$/.test(text) && +text >= least && +text <= most) ? null : `Give a whole number from ${least} to ${most}.`;

/** The most that the protocol can carry. The brokers have lower limits. */
const [PARTITIONS_MAX, REPLICAS_MAX] = [2 ** 31 - 1, 2 ** 15 - 1];

/** A command about a topic. A name that looks like an option comes last, behind `--`. */
const about = (verb: string, name: string, ...options: (string | number)[]): string =>
  command("topic", verb, ...(name.startsWith("-") ? [...options, "--", name] : [name, ...options]));

export function Create(): JSX.Element {
  const [name, setName] = useState("");
  const [partitions, setPartitions] = useState("");
  const [replicas, setReplicas] = useState("");
  const [retention, setRetention] = useState("");
  const [policy, setPolicy] = useState("");
  const [more, setMore] = useState("");
  const lines = [retention && `retention.ms=${retention}`, policy && `cleanup.policy=${policy}`, ...more.split("\n")].map((it) => it.trim()).filter(Boolean);
  const settings = Object.fromEntries(lines.map((it) => [it.split("=", 1)[0]?.trim() ?? "", it.slice(it.indexOf("=") + 1).trim()]));
  const errors = {
    name: /^[\w.-]{0,249}$/.test(name) ? null : "A name has at most 249 letters, digits, dots, dashes and underscores.",
    partitions: unlessCount(partitions, 1, PARTITIONS_MAX),
    replicas: unlessCount(replicas, 1, REPLICAS_MAX),
    more: lines.every((it) => it.indexOf("=") > 0) ? null : "Write each setting as NAME=VALUE.",
  };
  const options = [
    ...(partitions ? ["--partitions", partitions] : []),
    ...(replicas ? ["--replication-factor", replicas] : []),
    ...Object.entries(settings).flatMap((it) => ["--config", it.join("=")]),
  ];
  const run = async (): Promise<string> => {
    await call("topics.create", { name, partitions: partitions ? +partitions : null, replicas: replicas ? +replicas : null, settings });
    go(link("topics", name));
    return `Created topic ${name}.`;
  };
  return (
    <Form submit="Create" command={about("create", name || "NAME", ...options)} disabled={!name || Object.values(errors).some(Boolean)} run={run}>
      <Field label="Name" value={name} set={setName} error={errors.name} required />
      <div class="fields">
        <Field label="Partitions" value={partitions} set={setPartitions} error={errors.partitions} placeholder="Cluster's default" />
        <Field label="Replicas" value={replicas} set={setReplicas} error={errors.replicas} placeholder="Cluster's default" />
      </div>
      <div class="fields">
        <Choice label="Keep records" value={retention} set={setRetention} options={RETENTIONS} />
        <Choice label="Cleanup" value={policy} set={setPolicy} options={POLICIES} />
      </div>
      <Field label="More settings" lines={2} value={more} set={setMore} error={errors.more} hint="One NAME=VALUE on each line" />
    </Form>
  );
}

export function Grow({ topic: { name, partitions } }: { topic: TopicRow }): JSX.Element {
  const [total, setTotal] = useState(String(partitions + 1));
  const error = unlessCount(total, partitions + 1, PARTITIONS_MAX) && `Give a whole number above ${partitions}.`;
  const run = async (): Promise<string> => {
    await call("topics.grow", { name, total: +total });
    return `Topic ${name} now has ${counted(+total, "partition")}.`;
  };
  return (
    <Form submit="Add" command={about("alter", name, "--partitions", total)} disabled={!total || !!error} run={run}>
      <Field label="Partitions afterwards" value={total} set={setTotal} error={error} hint={`The topic has ${counted(partitions, "partition")} now.`} />
      <div class="notice warn">New records of a key may go to another partition than its old ones. A topic cannot lose partitions again.</div>
    </Form>
  );
}

export function Delete({ topic: { name, records } }: { topic: TopicRow }): JSX.Element {
  const active = useRead("topics.readers", { name }).data?.filter((it) => it.members > 0) ?? [];
  const run = async (): Promise<string> => {
    await call("topics.delete", { name });
    go(link("topics"));
    return `Deleted topic ${name}.`;
  };
  return (
    <Form submit="Delete" command={about("delete", name)} confirm={name} run={run}>
      <p>This deletes the topic and its {records === null ? "records" : counted(Number(records), "record")} for good.</p>
      {active.length > 0 && <div class="notice warn">The topic has readers in {counted(active.length, "active group")}, such as {active[0]?.group}.</div>}
    </Form>
  );
}
