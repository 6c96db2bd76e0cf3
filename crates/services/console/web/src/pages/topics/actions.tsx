// The dialogs that create, grow, empty and delete a topic.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { go, link } from "../../address";
import { call, useRead } from "../../api";
import { command, counted } from "../../format";
import { onTopic } from "../../permissions";
import type { EmptyRow, TopicReader, TopicRow } from "../../types";
import { Form } from "../../ui/action";
import { Count } from "../../ui/counts";
import { Choice, Field } from "../../ui/fields";
import { partitionOption, usePartitions } from "../../ui/numbers";
import { Loss } from "../../ui/owner";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { long } from "../groups/cells";

const HOUR = 3_600_000;
const RETENTIONS = [["", "Cluster default"], [`${HOUR}`, "1 hour"], [`${24 * HOUR}`, "1 day"], [`${168 * HOUR}`, "7 days"], [`${720 * HOUR}`, "30 days"], ["-1", "Forever"]] as const;
const POLICIES = [["", "Cluster default"], ["delete", "Delete"], ["compact", "Compact"], ["compact,delete", "Compact and delete"]] as const;

const unlessCount = (text: string, least: number, most: number): string | null =>
  text === "" || (/^\d+$/.test(text) && +text >= least && +text <= most) ? null : `Enter a whole number from ${least} to ${most}.`;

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
    <Form submit="Create" command={about("create", name || "NAME", ...options)} disabled={!name || Object.values(errors).some(Boolean)} needs={name && !errors.name ? onTopic("CREATE", name) : []} run={run}>
      <Field label="Name" value={name} set={setName} error={errors.name} required />
      <div class="fields">
        <Field label="Partitions" value={partitions} set={setPartitions} error={errors.partitions} placeholder="Cluster default" />
        <Field label="Replication factor" value={replicas} set={setReplicas} error={errors.replicas} placeholder="Cluster default" />
      </div>
      <div class="fields">
        <Choice label="Retention" value={retention} set={setRetention} options={RETENTIONS} />
        <Choice label="Cleanup policy" value={policy} set={setPolicy} options={POLICIES} />
      </div>
      <Field label="More settings" lines={2} value={more} set={setMore} error={errors.more} hint="One NAME=VALUE on each line" />
    </Form>
  );
}

export function Grow({ topic: { name, partitions } }: { topic: TopicRow }): JSX.Element {
  const [total, setTotal] = useState(String(partitions + 1));
  const error = unlessCount(total, partitions + 1, PARTITIONS_MAX) && `Enter a whole number above ${partitions}.`;
  const run = async (): Promise<string> => {
    await call("topics.grow", { name, total: +total });
    return `Topic ${name} now has ${counted(+total, "partition")}.`;
  };
  return (
    <Form submit="Add" command={about("alter", name, "--partitions", total)} disabled={!total || !!error} run={run}>
      <Field label="Total partitions" value={total} set={setTotal} error={error} hint={`The topic has ${counted(partitions, "partition")} now.`} />
      <div class="notice warn">Existing keys may map to different partitions afterwards. You cannot reduce the number of partitions later.</div>
    </Form>
  );
}

const groupsOf = ([first, ...others]: TopicReader[]): JSX.Element => (
  <>the consumer group <code>{first?.group}</code>{others.length > 0 && ` and ${counted(others.length, "other")}`}</>
);

const EMPTIED: Column<EmptyRow>[] = [
  { title: "Partition", value: (it) => it.partition },
  long("Start offset", (it) => it.start),
  long("New start offset", (it) => it.end),
];

export function EmptyTopic({ topic: { name, partitions: all } }: { topic: TopicRow }): JSX.Element {
  const [partitions, partitionField] = usePartitions(all);
  const input = partitions && { topic: name, partitions };
  const preview = useRead("topics.preview_empty", input, 3000);
  const behind = useRead("topics.readers", { name }, 3000).data?.filter((it) => Number(it.lag.records?.value) > 0) ?? [];
  const run = async (): Promise<string> => `Emptied ${counted(input ? (await call("topics.empty", input)).length : 0, "partition")} of ${name}.`;
  return (
    <Form submit="Empty" command={about("delete-records", name, ...partitionOption(partitions), "--execute")} confirm={name} disabled={!preview.data?.length} run={run}>
      <p>This permanently deletes all records of {partitions?.length ? "the chosen partitions" : "the topic"}. The topic and its settings stay, and new records continue at the next offset.</p>
      {behind.length > 0 && <div class="notice warn"><p>Some records have not been read yet by {groupsOf(behind)}.</p></div>}
      {partitionField}
      {input && (
        <Loaded of={preview}>
          {(rows) => (rows.length ? <div class="plan stack"><Table name="deletions" rows={rows} columns={EMPTIED} empty="" /></div> : <div class="notice">There are no records to delete.</div>)}
        </Loaded>
      )}
    </Form>
  );
}

export function Delete({ topic: { name, records, owner } }: { topic: TopicRow }): JSX.Element {
  const active = useRead("topics.readers", { name }, 3000).data?.filter((it) => it.members > 0) ?? [];
  const run = async (): Promise<string> => {
    await call("topics.delete", { name });
    go(link("topics"));
    return `Deleted topic ${name}.`;
  };
  return (
    <Form submit="Delete" command={about("delete", name)} confirm={name} disabled={!!owner} run={run}>
      <Loss of={owner}>A service keeps its state in this topic, so the console does not delete it. The command below does.</Loss>
      <p>This permanently deletes the topic and all its records{records && <> (<Count of={records} />)</>}.</p>
      {active.length > 0 && <div class="notice warn"><p>The topic has active consumers in {groupsOf(active)}.</p></div>}
    </Form>
  );
}
