// The list of connectors.
import type { JSX } from "preact";
import { useAbout } from "../../about";
import { link } from "../../address";
import { useRead } from "../../api";
import { count } from "../../format";
import { onConnector } from "../../permissions";
import type { ConnectorRow } from "../../types";
import { Action } from "../../ui/action";
import { Badge, Page } from "../../ui/layout";
import { NotSetUp, RunState } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Connector } from "./connector";
import "./connectors.css";
import { REFRESH_MS, shortClass } from "./draft";
import { Settings } from "./form";

/** Connect calls a connector running although its tasks are not. */
function stateOf({ state, failed_tasks, retrying_tasks }: ConnectorRow): string {
  if (state !== "RUNNING") return state;
  return failed_tasks ? "FAILING" : retrying_tasks ? "RETRYING" : state;
}

const COLUMNS: Column<ConnectorRow>[] = [
  { title: "Name", value: (it) => it.name, cell: (it) => <a href={link("connectors", it.name)}>{it.name}</a> },
  { title: "State", value: stateOf, cell: (it) => <RunState of={stateOf(it)} /> },
  { title: "Type", value: (it) => it.kind },
  { title: "Class", value: (it) => it.class, cell: (it) => <span title={it.class ?? ""}>{shortClass(it.class ?? "–")}</span> },
  { title: "Tasks", numeric: true, value: (it) => it.tasks },
  { title: "Failed tasks", numeric: true, value: (it) => it.failed_tasks, cell: (it) => (it.failed_tasks ? <Badge tone="bad">{count(it.failed_tasks)} failed</Badge> : 0) },
];

export function Connectors({ path: [name] }: { path: string[] }): JSX.Element {
  if (!useAbout().connect) return <NotSetUp title="Connectors" service="Connect" setting="connect.url=http://HOST:8083" />;
  return name === undefined ? <List /> : <Connector name={name} />;
}

function List(): JSX.Element {
  const connectors = useRead("connectors.list", {}, REFRESH_MS);
  return (
    <Page title="Connectors" actions={connectors.data && <Action label="Create connector" tone="primary" needs={onConnector("ALTER_CONFIGS", "")}><Settings /></Action>}>
      <Loaded of={connectors}>
        {(rows) => <Table name="connectors" rows={rows} columns={COLUMNS} search empty="Create one to copy records between Kafka and another system." />}
      </Loaded>
    </Page>
  );
}
