// The streams, tables and persistent queries, each with statements for the editor.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { useAbout } from "../../about";
import { link } from "../../address";
import { count } from "../../format";
import type { QueryLinks, SqlCatalogue, SqlSource } from "../../types";
import { RunState } from "../../ui/service";

/** The entries of one list. The search finds the others. */
const ENTRIES_MAX = 50;

export function Catalogue({ sources, queries, insert }: SqlCatalogue & { insert: (statement: string) => void }): JSX.Element {
  const [search, setSearch] = useState("");
  const mayChange = !useAbout().is_read_only;
  const matches = (name: string): boolean => name.toLowerCase().includes(search.toLowerCase());
  const buttons = (statements: Record<string, string | false>): JSX.Element => (
    <div class="row">
      {Object.entries(statements).map(([label, it]) => it && <button key={label} type="button" title={it} onClick={() => insert(it)}>{label}</button>)}
    </div>
  );
  const source = ({ name, quoted, topic, columns, is_table, is_written }: SqlSource): JSX.Element => (
    <Entry key={name} title={name}>
      {buttons({
        Select: (!is_table || is_written) && `SELECT * FROM ${quoted} LIMIT 100;`,
        Follow: `SELECT * FROM ${quoted} EMIT CHANGES;`,
        Describe: `DESCRIBE ${quoted} EXTENDED;`,
        Drop: mayChange && `DROP ${is_table ? "TABLE" : "STREAM"} ${quoted};`,
      })}
      <ul>{columns.map((it) => <li key={it.name}>{it.name} <span class="muted">{it.kind.toLowerCase()}{it.is_key && ", key"}</span></li>)}</ul>
      <small>Topic <a href={link("topics", topic)}>{topic}</a></small>
    </Entry>
  );
  const query = ({ id, state, text, statistics }: QueryLinks): JSX.Element => {
    const name = /^[A-Z]\w*_\d+$/.test(id) && id === id.toUpperCase() ? id : `\`${id.replaceAll("`", "``")}\``;
    return (
      <Entry key={id} title={<>{id} {state !== "RUNNING" && <RunState of={state} />}</>}>
        {buttons({
          Explain: `EXPLAIN ${name};`,
          Pause: mayChange && state !== "PAUSED" && `PAUSE ${name};`,
          Resume: mayChange && state === "PAUSED" && `RESUME ${name};`,
          Terminate: mayChange && `TERMINATE ${name};`,
        })}
        {statistics && <ul aria-label="Statistics">{statistics.split("; ").map((it) => <li key={it}>{it}</li>)}</ul>}
        <pre class="muted">{text}</pre>
      </Entry>
    );
  };
  const found = sources.filter((it) => matches(it.name));
  return (
    <section class="card catalogue" aria-label="Catalog">
      <input type="search" aria-label="Search the catalogue" placeholder="Search" value={search} onInput={(event) => setSearch(event.currentTarget.value)} />
      <List title="Streams" of={found.filter((it) => !it.is_table)} entry={source} />
      <List title="Tables" of={found.filter((it) => it.is_table)} entry={source} />
      <List title="Persistent queries" of={queries.filter((it) => matches(it.id))} entry={query} />
      {mayChange && buttons({ "New stream": "CREATE STREAM name (id STRING KEY, total DOUBLE)\n  WITH (kafka_topic = 'topic', value_format = 'JSON');" })}
    </section>
  );
}

function List<T>({ title, of, entry }: { title: string; of: T[]; entry: (it: T) => JSX.Element }): JSX.Element {
  return (
    <div>
      <h2>{title} <span class="muted">{count(of.length)}</span></h2>
      {of.slice(0, ENTRIES_MAX).map(entry)}
      {of.length > ENTRIES_MAX && <small class="muted">Search to find the others.</small>}
    </div>
  );
}

function Entry({ title, children }: { title: ComponentChildren; children: ComponentChildren }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{title}</summary>
      {isOpen && <div class="stack">{children}</div>}
    </details>
  );
}
