// One connector: its errors, progress, tasks, topics, offsets and settings.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { go, link } from "../../address";
import { call, useRead } from "../../api";
import { command, zonedTime } from "../../format";
import { onConnector } from "../../permissions";
import type { ConnectorDetails, ConnectorPart, ConnectorVerb } from "../../types";
import { Action, Form } from "../../ui/action";
import { Card, Code, Figures, Page } from "../../ui/layout";
import { RunState, positional } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { REFRESH_MS, entries } from "./draft";
import { Settings } from "./form";
import { Facts, GroupLag, Offsets, Snapshots, Warnings, figuresOf } from "./progress";

const TOPICS: Column<string>[] = [{ title: "Topic", value: (it) => it, cell: (it) => <a href={link("topics", it)}>{it}</a> }];
const SETTINGS: Column<[string, string]>[] = [
  { title: "Name", value: ([name]) => name },
  { title: "Value", value: ([, value]) => value, cell: ([, value]) => <code>{value}</code> },
];

const stateOf = (task: ConnectorPart): string => (task.state === "RUNNING" && task.details.restarting ? "RETRYING" : task.state);

/** Connect calls a connector running although its tasks are not. */
function overall({ connector, tasks }: ConnectorDetails): string {
  const states = connector.state === "RUNNING" ? tasks.map(stateOf) : [];
  return states.includes("FAILED") ? "FAILING" : states.includes("RETRYING") ? "RETRYING" : connector.state;
}

export function Connector({ name }: { name: string }): JSX.Element {
  const connector = useRead("connectors.describe", { name }, REFRESH_MS);
  return (
    <Page title={name} within={["Connectors", link("connectors")]} actions={connector.data && <Actions name={name} of={connector.data} />}>
      <Loaded of={connector}>{(it) => <Details name={name} of={it} />}</Loaded>
    </Page>
  );
}

function Details({ name, of }: { name: string; of: ConnectorDetails }): JSX.Element {
  const restart = (id: number): JSX.Element => (
    <Action label="Restart task" title={`Restart task ${id}`} needs={onConnector("ALTER_CONFIGS", name)}>
      <Control name={name} verb={{ restart_task: id }} words={["restart", "--task", id]} submit="Restart" done={`Restarted task ${id}.`} />
    </Action>
  );
  const tasks: Column<ConnectorPart>[] = [
    { title: "Task", value: (it) => it.id },
    { title: "State", value: stateOf, cell: (it) => <RunState of={stateOf(it)} /> },
    { title: "Worker", value: (it) => it.worker_id },
    ...(useAbout().is_read_only ? [] : [{ title: "Action", cell: (it: ConnectorPart) => restart(it.id ?? 0) }]),
  ];
  const figures = {
    State: <RunState of={overall(of)} />,
    Type: of.kind ?? "–",
    "Running tasks": `${of.tasks.filter((it) => stateOf(it) === "RUNNING").length} of ${of.tasks.length}`,
    ...(of.group && { "Consumer group": <a href={link("groups", of.group)}>{of.group}</a>, Lag: <GroupLag group={of.group} /> }),
    ...figuresOf(of.tasks),
  };
  return (
    <>
      <Figures of={figures} />
      {[of.connector, ...of.tasks].map((part) => part.trace && (
        <div key={part.id} class="notice bad trace">
          <strong>{part.id === null ? "The connector" : `Task ${part.id}`} has failed. Fix the cause, and restart it.</strong>
          <Code text={part.trace} />
        </div>
      ))}
      {of.tasks.map(({ id, trace, details }) => !trace && details.last_error && (
        <div key={id} class={`notice trace ${details.restarting ? "warn" : ""}`}>
          <strong>Task {id} had an error at {zonedTime(details.last_error_time_ms)}. {details.restarting ? "It is retrying." : "It has recovered."}</strong>
          <Code text={details.last_error} />
        </div>
      ))}
      <Warnings tasks={of.tasks} />
      <Snapshots tasks={of.tasks} />
      <div class="columns">
        <Card title="Tasks"><Table name="tasks" rows={of.tasks} columns={tasks} id={(it) => it.id ?? 0} empty="A connector that is new, stopped or failed has none." /></Card>
        <Card title="Topics"><Table name="topics" rows={of.topics} columns={TOPICS} empty="A topic appears after the connector's first record." /></Card>
      </div>
      <Facts tasks={of.tasks} />
      <Card title="Offsets" actions={<Action label="Reset offsets" title={`Reset the offsets of ${name}`} tone="danger" needs={onConnector("ALTER_CONFIGS", name)}><ResetOffsets name={name} of={of} /></Action>}>
        <Offsets name={name} />
      </Card>
      <Card title="Settings"><Table name="settings" rows={entries(of.config)} columns={SETTINGS} empty="" /></Card>
    </>
  );
}

function Actions({ name, of }: { name: string; of: ConnectorDetails }): JSX.Element {
  const isHalted = ["PAUSED", "STOPPED"].includes(of.connector.state);
  const hasFailed = [of.connector, ...of.tasks].some((it) => it.state === "FAILED");
  const action = (label: string, verb: ConnectorVerb, words: string[], done: string, text: string): JSX.Element => (
    <Action key={label} label={label} title={`${label} ${name}`} tone={verb === "delete" ? "danger" : undefined} needs={onConnector(verb === "delete" ? "DELETE" : "ALTER_CONFIGS", name)}>
      <Control {...{ name, verb, words, text }} submit={label} done={`${done} ${name}.`} />
    </Action>
  );
  return (
    <>
      <Action label="Edit" title={`Edit ${name}`} tone="primary" needs={onConnector("ALTER_CONFIGS", name)}><Settings replaces={name} stored={of.config} /></Action>
      {isHalted
        ? action("Resume", "resume", ["resume"], "Resumed", "The tasks continue from their offsets.")
        : action("Pause", "pause", ["pause"], "Paused", "The tasks copy no records until you resume the connector.")}
      {of.connector.state !== "STOPPED" && action("Stop", "stop", ["stop"], "Stopped", "This shuts down the tasks, and keeps the settings and offsets. You can then reset the offsets.")}
      {action("Restart", "restart", ["restart"], "Restarted", "The connector and all its tasks restart.")}
      {hasFailed && action("Restart failed", "restart_failed", ["restart", "--failed"], "Restarted the failed tasks of", "Only the failed tasks restart, and the connector if it has failed.")}
      {action("Delete", "delete", ["delete"], "Deleted", "The connector's topics and offsets stay.")}
    </>
  );
}

function ResetOffsets({ name, of }: { name: string; of: ConnectorDetails }): JSX.Element {
  const isStopped = of.connector.state === "STOPPED" && of.tasks.length === 0;
  const run = async (): Promise<string> => {
    await call("connectors.control", { name, verb: "reset_offsets" });
    return `Reset the offsets of ${name}.`;
  };
  return (
    <Form submit="Reset" command={command("connector", "offsets", "--reset", "--execute", ...positional(name))} confirm={name} disabled={!isStopped} run={run}>
      {!isStopped && <div class="notice warn">Stop the connector first.</div>}
      <p>
        This deletes all offsets of the connector. When you resume it, {of.kind === "sink" ? "it reads its topics again from the start" : "it starts over like a new connector, and may take a new snapshot"}. That can create duplicates.
      </p>
    </Form>
  );
}

interface ControlProps {
  name: string;
  verb: ConnectorVerb;
  /** The words after `headwater connector`. */
  words: (string | number)[];
  submit: string;
  done: string;
  text?: string;
}

function Control({ name, verb, words, submit, done, text }: ControlProps): JSX.Element {
  const run = async (): Promise<string> => {
    await call("connectors.control", { name, verb });
    if (verb === "delete") go(link("connectors"));
    return done;
  };
  return (
    <Form submit={submit} command={command("connector", ...words, ...positional(name))} confirm={verb === "delete" ? name : undefined} run={run}>
      {text && <p>{text}</p>}
    </Form>
  );
}
