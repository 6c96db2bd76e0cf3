// The fields that a plugin's table generates: the required and important ones, then each group, then room for further settings.
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { ConnectorForm, ConnectorSetting } from "../../types";
import { Choice, Field } from "../../ui/fields";
import { type Config, entries, hasSecretName } from "./draft";

/** A sink needs one of these, although no table calls them required. */
const SINK_TOPICS = ["topics", "topics.regex"];

/** Nearly every connection needs these, although they have a default or may be empty. */
const CONNECTION = /^((database|connection|mongodb)\.(port|user|username|password|uri|connection\.string)|aws\.(access\.key\.id|secret\.access\.key))$/;

const isFirst = (it: ConnectorSetting): boolean =>
  (it.required && it.default_value === null) || it.importance === "HIGH" || SINK_TOPICS.includes(it.name) || CONNECTION.test(it.name);

interface Props {
  form: ConnectorForm;
  config: Config;
  set: (config: Config) => void;
  errors: Map<string, string>;
  /** The settings that get no field. */
  fixed: string[];
}

export function Fields({ form, config, set, errors, fixed }: Props): JSX.Element {
  const [search, setSearch] = useState("");
  const [added, setAdded] = useState("");
  const values = new Map(entries(config));
  const remove = (name: string): void => set(Object.fromEntries(entries(config).filter(([it]) => it !== name)));
  const matches = (name: string): boolean => !fixed.includes(name) && name.toLowerCase().includes(search.trim().toLowerCase());
  const settings = [...new Map(form.settings.map((it) => [it.name, it])).values()].filter((it) => matches(it.name));
  const others = settings.filter((it) => !isFirst(it));
  const groups = [...new Set(others.map((it) => it.group))].sort((a, b) => Number(a === "Common") - Number(b === "Common"));
  const further = entries(config).filter(([name]) => matches(name) && !form.settings.some((it) => it.name === name));
  const field = (it: ConnectorSetting): JSX.Element => (
    <Setting key={it.name} of={it} value={values.get(it.name) ?? ""} error={errors.get(it.name)} set={(value) => (value ? set({ ...config, [it.name]: value }) : remove(it.name))} />
  );
  const add = (): void => {
    if (added.trim()) set({ [added.trim()]: "", ...config });
    setAdded("");
    setSearch("");
  };
  // Enter must not submit the form from these two fields.
  const onEnter = (act?: () => void) => (event: KeyboardEvent): void => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    act?.();
  };
  return (
    <>
      <input type="search" aria-label="Search settings" placeholder="Search settings" value={search} onInput={(event) => setSearch(event.currentTarget.value)} onKeyDown={onEnter()} />
      <div class="settings">{settings.filter(isFirst).map(field)}</div>
      {groups.map((group) => {
        const members = others.filter((it) => it.group === group);
        const given = members.filter((it) => values.has(it.name)).length;
        return (
          <Group key={group} title={group ?? "Other"} note={`${given} of ${members.length} set`} opens={!!search || members.some((it) => errors.has(it.name))}>
            <div class="settings">{members.map(field)}</div>
          </Group>
        );
      })}
      <Group title="Additional settings" note={further.length ? `${further.length} set` : "for converters, transforms and clients"} opens={further.length > 0}>
        {further.map(([name, value]) => (
          <div key={name} class="further">
            <Field label={name} type={hasSecretName(form, name) && !isReadable(value) ? "password" : "text"} lines={linesFor(value)} error={errors.get(name)} value={value} set={(value) => set({ ...config, [name]: value })} />
            <button type="button" aria-label={`Remove ${name}`} onClick={() => remove(name)}>Remove</button>
          </div>
        ))}
        <div class="further" onKeyDown={onEnter(add)}>
          <Field label="Name of a new setting" placeholder="transforms.mask.type" value={added} set={setAdded} />
          <button type="button" disabled={!added.trim()} onClick={add}>Add</button>
        </div>
      </Group>
    </>
  );
}

/** A search or an error opens a group, and only the user closes it. */
function Group({ title, note, opens, children }: { title: string; note: string; opens: boolean; children: ComponentChildren }): JSX.Element {
  const details = useRef<HTMLDetailsElement>(null);
  useLayoutEffect(() => {
    if (opens && details.current) details.current.open = true;
  }, [opens]);
  return (
    <details ref={details}>
      <summary>{title} <small class="muted">{note}</small></summary>
      <div class="stack">{children}</div>
    </details>
  );
}

/** A mask and a reference to a config provider are no secrets. */
const isReadable = (value: string): boolean => value === "[hidden]" || value.startsWith("${");

/** A field of one line would drop the line breaks of a key or a query. */
const linesFor = (value: string): number | undefined => (value.includes("\n") ? 4 : undefined);

function Setting({ of, ...props }: { of: ConnectorSetting; value: string; error?: string; set: (value: string) => void }): JSX.Element {
  const { name, kind, required, default_value: usual, documentation } = of;
  const hint = `${documentation ?? ""} (${kind.toLowerCase()}${required && usual === null ? ", required" : ""})`;
  const choices = kind === "BOOLEAN" ? ["true", "false"] : of.recommended;
  if (choices.length && kind !== "LIST" && (!props.value || choices.includes(props.value))) {
    return <Choice label={name} hint={hint} options={[["", usual ? `Default: ${usual}` : "Not set"], ...choices]} {...props} />;
  }
  const type = kind === "PASSWORD" && !isReadable(props.value) ? "password" : "text";
  const more = choices.length ? ` Recommended: ${choices.join(", ")}.` : "";
  return <Field label={name} hint={hint + more} type={type} autocomplete={kind === "PASSWORD" ? "new-password" : "off"} lines={linesFor(props.value)} placeholder={usual ?? ""} {...props} />;
}
