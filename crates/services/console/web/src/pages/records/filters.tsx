// The filters that this browser has saved for a topic. Each is stored under its name as `KIND:TEXT`.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "../../ui/action";
import { Field } from "../../ui/fields";
import type { View } from "./query";
import { store, useStored, without } from "./stored";

const NAME_CHARS_MAX = 80;

type Filter = Pick<View, "by" | "filter">;

export function SavedFilters({ topic, current, apply }: { topic: string; current: Filter; apply: (filter: Filter) => void }): JSX.Element | null {
  const saved = useStored("filters", topic);
  const [name, setName] = useState<string>();
  const text = `${current.by}:${current.filter}`;
  const all = Object.entries(saved).sort(([one], [other]) => one.localeCompare(other));
  const active = all.find(([, it]) => it === text)?.[0];
  if (all.length === 0 && !current.filter) return null;
  const trimmed = name?.trim() ?? "";
  const error = trimmed.length > NAME_CHARS_MAX ? `Use at most ${NAME_CHARS_MAX} characters.` : null;
  const save = (event: Event): void => {
    event.preventDefault();
    store("filters", topic, { ...saved, [trimmed]: text });
    setName(undefined);
  };
  const load = (text: string): void => apply({ by: text.startsWith("sql:") ? "sql" : "text", filter: text.slice(text.indexOf(":") + 1) });
  return (
    <div class="row record-filters" role="group" aria-label="Saved filters">
      {all.length > 0 && <span class="muted">Saved filters</span>}
      {all.map(([name, text]) => <button key={name} type="button" aria-pressed={name === active} title={text.slice(text.indexOf(":") + 1)} onClick={() => load(text)}>{name}</button>)}
      {active !== undefined && <button type="button" class="danger" onClick={() => store("filters", topic, without(saved, active))}>Delete filter</button>}
      {active === undefined && current.filter && <button type="button" onClick={() => setName("")}>Save filter</button>}
      {name !== undefined && (
        <Dialog title="Save filter" closed={() => setName(undefined)}>
          <form class="stack" onSubmit={save}>
            <Field label="Name" value={name} set={setName} error={error} hint={Object.hasOwn(saved, trimmed) ? "This replaces the filter with the same name." : "It is saved in this browser, for this topic."} />
            <div class="code"><pre tabIndex={0}>{current.filter}</pre></div>
            <div class="row end">
              <button type="button" onClick={() => setName(undefined)}>Cancel</button>
              <button type="submit" class="primary" disabled={!trimmed || !!error}>Save</button>
            </div>
          </form>
        </Dialog>
      )}
    </div>
  );
}
