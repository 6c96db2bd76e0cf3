// Creates or edits a connector, in the form that its plugin's table generates or as JSON.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { go, link } from "../../address";
import { Failed, call, failed, useRead } from "../../api";
import { counted } from "../../format";
import { onConnector } from "../../permissions";
import type { ConnectorCheck } from "../../types";
import { Form } from "../../ui/action";
import { Choice, Field } from "../../ui/fields";
import { Loaded, Problem } from "../../ui/states";
import { CLASS, type Config, commandFor, entries, fromJson, shortClass } from "./draft";
import { Fields } from "./fields";

export function Settings({ replaces, stored = {} }: { replaces?: string; stored?: Config }): JSX.Element {
  const [was] = useState(stored);
  const [config, setConfig] = useState(stored);
  const [json, setJson] = useState<{ text: string; error?: string }>();
  const [checked, setChecked] = useState<ConnectorCheck & { of: Config }>();
  const [checking, setChecking] = useState<Failed | "busy">();
  const plugin = config[CLASS] ?? "";
  const plugins = useRead("connectors.plugins", {});
  const form = useRead("connectors.form", plugin ? { name: plugin } : null);
  const draft = { replaces: replaces ?? null, was, config };
  const last = checked?.of[CLASS] === plugin ? checked : undefined;
  const table = form.data && { ...form.data, settings: last?.settings.length ? last.settings : form.data.settings };
  // An error goes away when its setting changes.
  const errors = entries(last?.errors ?? {}).filter(([name]) => last?.of[name] === config[name]);
  const check = async (): Promise<void> => {
    setChecking("busy");
    try {
      setChecked({ ...(await call("connectors.check", draft)), of: config });
      setChecking(undefined);
    } catch (error) {
      setChecking(failed(error));
    }
  };
  const run = async (): Promise<string> => {
    const outcome = await call("connectors.save", draft);
    setChecked({ ...outcome, of: config });
    if (entries(outcome.errors).length) throw new Failed("Nothing was saved, because the settings have errors.");
    go(link("connectors", replaces ?? config.name?.trim() ?? ""), replaces !== undefined);
    return replaces === undefined ? `Created ${config.name}.` : `Changed ${replaces}.`;
  };
  const paste = (text: string): void => {
    try {
      setConfig({ ...fromJson(text), ...(replaces !== undefined && { name: replaces }) });
      setJson({ text });
    } catch (error) {
      setJson({ text, error: failed(error).message });
    }
  };
  const known = plugins.data?.map((it) => [it.class, `${shortClass(it.class)} · ${it.kind} · ${it.class}`] as const) ?? [];
  const current = known.some(([name]) => name === plugin) ? [] : [[plugin, plugin || "Choose a plugin"] as const];
  const isWhole = !!plugin && !json?.error;
  return (
    <div class="connector-form">
      <Form submit={replaces === undefined ? "Create" : "Save"} command={commandFor(replaces === undefined ? "create" : "apply", config, table)} disabled={!isWhole} needs={onConnector("ALTER_CONFIGS", replaces ?? config.name?.trim() ?? "")} run={run}>
        <div class="row" role="group" aria-label="View">
          <button type="button" aria-pressed={!json} disabled={!!json?.error} onClick={() => setJson(undefined)}>Form</button>
          <button type="button" aria-pressed={!!json} onClick={() => setJson(json ?? { text: JSON.stringify(config, null, 2) })}>JSON</button>
        </div>
        {json ? (
          <Field label="Settings as JSON" lines={14} hint={'An object of settings, or one with "name" and "config".'} error={json.error} value={json.text} set={paste} />
        ) : (
          <>
            {plugins.error && <Problem error={plugins.error} />}
            <Choice label="Plugin" value={plugin} set={(value) => setConfig({ ...config, [CLASS]: value })} options={[...current, ...known]} />
            {plugin && (
              <Loaded of={{ ...form, data: table }}>
                {(table) => <Fields key={plugin} form={table} config={config} set={setConfig} errors={new Map(errors)} fixed={replaces === undefined ? [CLASS] : [CLASS, "name"]} />}
              </Loaded>
            )}
          </>
        )}
        <div class="row">
          <button type="button" disabled={!isWhole || checking === "busy"} onClick={check}>{checking === "busy" ? "Validating…" : "Validate"}</button>
          <small class="muted">To validate them, the plugin may connect to the configured address, or to its default one.</small>
        </div>
        {checking instanceof Failed && <Problem error={checking} />}
        {last && (errors.length > 0 || last.of === config) && (
          <div class={`notice ${errors.length ? "bad" : "good"}`} role="status">
            <strong>{errors.length ? `The settings have ${counted(errors.length, "error")}.` : "The settings are valid."}</strong>
            {errors.map(([name, error]) => <div key={name}><code>{name}</code>: {error}</div>)}
            {last.warnings.map((it) => <div key={it}>Warning: {it}</div>)}
          </div>
        )}
      </Form>
    </div>
  );
}
