// The dialogs that reset offsets, delete them, and delete a group.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { go, link } from "../../address";
import { call, useRead } from "../../api";
import { ZONE, command, counted } from "../../format";
import { onTopic } from "../../permissions";
import type { GroupDetails, Owner, ResetRow, ResetTarget } from "../../types";
import { Form } from "../../ui/action";
import { countColumn } from "../../ui/counts";
import { Choice, Field } from "../../ui/fields";
import { usePartitions } from "../../ui/numbers";
import { Loss } from "../../ui/owner";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { long } from "./cells";

interface Props {
  name: string;
  group: GroupDetails;
}

const WAYS = [["earliest", "Earliest"], ["latest", "Latest"], ["time", "Timestamp"], ["offset", "Specific offset"], ["shift", "Shift by"]] as const;
type Way = (typeof WAYS)[number][0];

const PREVIEW: Column<ResetRow>[] = [
  { title: "Topic", value: (it) => it.topic },
  { title: "Partition", value: (it) => it.partition },
  long("Current offset", (it) => it.current),
  long("New offset", (it) => it.new),
  countColumn("New lag", (it) => it.lag),
];

/** A command about a group. A name that looks like an option comes last, behind `--`. */
const about = (verb: string, name: string, ...options: string[]): string =>
  command("group", verb, ...(name.startsWith("-") ? [...options, "--", name] : [name, ...options]));

/** The target and its option in the command. The target is `null` while the text gives none. */
function target(way: Way, text: string): [ResetTarget | null, ...string[]] {
  switch (way) {
    case "time": {
      const time = new Date(text).getTime();
      return time >= 0 ? [{ time }, "--to-datetime", new Date(time).toISOString()] : [null, "--to-datetime", "TIME"];
    }
    case "offset":
      return /^\d{1,19}$/.test(text) ? [{ offset: text }, "--to-offset", text] : [null, "--to-offset", "OFFSET"];
    case "shift":
      return /^[-+]?\d{1,19}$/.test(text) ? [{ shift: text }, `--shift-by=${text}`] : [null, "--shift-by=RECORDS"];
    default:
      return [way, `--to-${way}`];
  }
}

function StopFirst({ group: { members } }: Pick<Props, "group">): JSX.Element | null {
  return members.length === 0 ? null : <div class="notice warn">The group has {counted(members.length, "member")}. Stop its consumers first.</div>;
}

export function Reset({ name, group }: Props): JSX.Element {
  const [topic, setTopic] = useState("");
  const [partitions, partitionField] = usePartitions();
  const [way, setWay] = useState<Way>("earliest");
  const [text, setText] = useState("");
  const [to, ...option] = target(way, text.trim());
  const list = topic && partitions?.join();
  const selection = list ? `${topic}:${list}` : topic || null;
  const input = to && (partitions || !topic) ? { group: name, topic: selection, to } : null;
  const preview = useRead("groups.preview_reset", input, 3000);
  const error = text && !to ? "Enter a whole number." : null;
  const run = async (): Promise<string> => {
    const rows = input ? await call("groups.reset", input) : [];
    return `Reset ${counted(rows.length, "offset")}.`;
  };
  const line = about("reset-offsets", name, ...(selection ? ["--topic", selection] : ["--all-topics"]), ...option, "--execute");
  const needs = (topic ? [topic] : group.topics.map((it) => it.topic)).map((it) => onTopic("READ", it));
  return (
    <Form submit="Reset" command={line} needs={needs} disabled={!preview.data || group.members.length > 0} run={run}>
      <StopFirst group={group} />
      <div class="fields">
        <Choice label="Topic" value={topic} set={setTopic} options={[["", "All topics"], ...group.topics.map((it) => it.topic)]} />
        {topic && partitionField}
      </div>
      <div class="fields">
        <Choice label="Reset to" value={way} set={(way) => (setWay(way), setText(""))} options={WAYS} />
        {way === "time" && <Field label="Time" type="datetime-local" value={text} set={setText} hint={ZONE} />}
        {way === "offset" && <Field label="Offset" value={text} set={setText} error={error} />}
        {way === "shift" && <Field label="Records" value={text} set={setText} error={error} hint="A negative number moves back" />}
      </div>
      {input ? (
        <Loaded of={preview}>{(rows) => <Table name="changes" rows={rows} columns={PREVIEW} empty="Choose another topic." />}</Loaded>
      ) : (
        <p class="muted">Fill in the fields to see the new offsets.</p>
      )}
    </Form>
  );
}

export function Delete({ name, group }: Props): JSX.Element {
  const run = async (): Promise<string> => {
    await call("groups.delete", { name });
    go(link("groups"));
    return `Deleted group ${name}.`;
  };
  return (
    <Form submit="Delete" command={about("delete", name)} confirm={name} disabled={group.members.length > 0} run={run}>
      <StopFirst group={group} />
      <Loss of={group.owner}>A service owns this group.</Loss>
      <p>This deletes the group and its offsets. A consumer that joins later starts according to <code>{group.kind === "share" && "share."}auto.offset.reset</code>.</p>
    </Form>
  );
}

export function DeleteOffsets({ group, topic, owner }: { group: string; topic: string; owner: Owner | null }): JSX.Element {
  const run = async (): Promise<string> => {
    await call("groups.delete_offsets", { group, topic });
    return `Deleted the offsets in ${topic}.`;
  };
  return (
    <Form submit="Delete" command={about("delete-offsets", group, "--topic", topic)} confirm={topic} run={run}>
      <Loss of={owner}>A service owns this group.</Loss>
      <p>This deletes the group's committed offsets in this topic. The records stay.</p>
    </Form>
  );
}
