// The settings of a topic or a broker: their values, where each comes from, and the dialogs that change them.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useAbout } from "../about";
import { useParam } from "../address";
import { call, useRead } from "../api";
import { bytes, command, duration } from "../format";
import { onCluster, onTopic } from "../permissions";
import type { SettingRow, SettingsOwner } from "../types";
import { Action, Form } from "./action";
import { Check, Choice, Field } from "./fields";
import { Badge } from "./layout";
import "./settings.css";
import { Loaded } from "./states";
import { type Column, Table } from "./table";

interface Props {
  owner: SettingsOwner;
  setting: SettingRow;
}

/** A number of milliseconds or bytes, as a person would say it. */
export function spoken(name: string, value: string | null): string | null {
  const isTime = name.endsWith(".ms");
  if (!(isTime || name.endsWith(".bytes")) || !value || !/^-?\d+$/.test(value)) return null;
  if (value === "9223372036854775807" || (value === "-1" && name.includes("retention."))) return "no limit";
  return Number(value) < 1000 ? null : (isTime ? duration : bytes)(Number(value));
}

/** Apache Kafka documents its settings in HTML. The console shows only the text. */
const plain = (html: string | null): string =>
  (html ?? "").replace(/<\/?(code|a|b|i|em|strong)\b[^>]*>/g, "").replace(/<\/?(p|br|ul|ol|li)\b[^>]*>/g, " ");

const alter = (owner: SettingsOwner, ...words: string[]): string =>
  command("config", "alter", ...("topic" in owner ? ["--topic", owner.topic] : ["--broker", owner.broker]), ...words);

function Value({ name, value }: { name: string; value: string | null }): JSX.Element {
  const said = spoken(name, value);
  return <span class="setting-value">{value ? <code>{value}</code> : <span class="muted">{value === null ? "not set" : "empty"}</span>} {said && <span class="muted">({said})</span>}</span>;
}

export function Settings({ owner }: { owner: SettingsOwner }): JSX.Element {
  const settings = useRead("settings.list", owner, 5000);
  const [changed, setChanged] = useParam("changed");
  const columns: Column<SettingRow>[] = [
    {
      title: "Setting",
      value: (it) => it.name,
      cell: ({ name, documentation }) =>
        documentation ? <details class="setting"><summary>{name}</summary><p class="muted">{plain(documentation)}</p></details> : name,
    },
    { title: "Value", value: (it) => it.value, cell: (it) => (it.is_secret ? <span class="muted">secret</span> : <Value {...it} />) },
    { title: "Source", value: (it) => it.source, cell: (it) => <Badge tone={it.is_own ? "good" : "plain"}>{it.source}</Badge> },
    { title: "Default", cell: (it) => (!it.is_own ? "" : it.default === null ? <span class="muted">{"topic" in owner ? "the broker's default" : "not set"}</span> : <Value name={it.name} value={it.default} />) },
  ];
  const needs = "topic" in owner ? onTopic("ALTER_CONFIGS", owner.topic) : onCluster("ALTER_CONFIGS");
  const actions = (setting: SettingRow): JSX.Element =>
    setting.is_read_only ? <span class="muted">read-only</span> : (
      <div class="row">
        <Action label="Change" title={`Change ${setting.name}`} needs={needs}><Change {...{ owner, setting }} /></Action>
        {setting.is_own && <Action label="Reset" title={`Reset ${setting.name}`} needs={needs}><Reset {...{ owner, setting }} /></Action>}
      </div>
    );
  if (!useAbout().is_read_only) columns.push({ title: "Actions", cell: actions });
  return (
    <Loaded of={settings}>
      {(all) => (
        <Table
          name="settings"
          rows={changed ? all.filter((it) => it.source !== "default") : all}
          columns={columns}
          id={(it) => it.name}
          search={<Check label="Hide defaults" value={!!changed} set={(on) => setChanged(on ? "1" : "")} />}
          empty="All settings have their defaults. Clear “Hide defaults” to see them."
        />
      )}
    </Loaded>
  );
}

function Change({ owner, setting }: Props): JSX.Element {
  const { name, is_secret } = setting;
  const [was] = useState(setting.value);
  const [value, set] = useState(was ?? "");
  const run = async (): Promise<string> => {
    await call("settings.alter", { owner, name, was, value });
    return `Changed ${name}.`;
  };
  return (
    <Form submit="Change" command={alter(owner, "--set", `${name}=${is_secret ? "SECRET" : value}`)} run={run}>
      {setting.documentation && <p class="muted">{plain(setting.documentation)}</p>}
      {setting.kind === "boolean" ? (
        <Choice label="Value" value={value} set={set} options={["true", "false"]} />
      ) : (
        <Field label="Value" value={value} set={set} type={is_secret ? "password" : "text"} hint={spoken(name, value)} />
      )}
    </Form>
  );
}

function Reset({ owner, setting }: Props): JSX.Element {
  const { name } = setting;
  const [was] = useState(setting.value);
  const run = async (): Promise<string> => {
    await call("settings.alter", { owner, name, was, value: null });
    return `Reset ${name}.`;
  };
  return (
    <Form submit="Reset" command={alter(owner, "--delete", name)} run={run}>
      <p>The default applies again{setting.default === null ? "." : <>: <Value name={name} value={setting.default} /></>}</p>
    </Form>
  );
}
