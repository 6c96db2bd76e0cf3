// The SQL page. The address may fill the editor, but only the user runs a statement.
import type { JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAbout } from "../../about";
import { useParam } from "../../address";
import { useRead } from "../../api";
import { command } from "../../format";
import { Dialog, Form } from "../../ui/action";
import { Choice } from "../../ui/fields";
import { Code, Page } from "../../ui/layout";
import { lazy } from "../../ui/lazy";
import { NotSetUp } from "../../ui/service";
import { Loaded } from "../../ui/states";
import { Catalogue } from "./catalogue";
import type { Chosen, EditorProps, Handle } from "./editor";
import { Results } from "./results";
import { useRun } from "./run";
import "./sql.css";

const Editor = lazy<EditorProps>(async () => (await import("./editor")).Editor);

const CATALOGUE_MS = 10_000;
/** A longer text stays out of the address and of the command. */
const TEXT_CHARS_MAX = 2000;

const STARTS = {
  earliest: "New queries start at the oldest record, also those of CREATE … AS SELECT. In the SQL shell they start at the latest by default.",
  latest: "New queries read only new records, as they do in the SQL shell by default.",
};

/** The browser's history and the shown command must not keep a secret. */
const isShareable = (text: string): boolean =>
  text.length <= TEXT_CHARS_MAX && !/\bconnector\b[^;]*\bwith\b|\bdefine\b|password|secret|token|credential|jaas|user\.info|:\/\/\S*@/i.test(text);

/** The editor's text when the user left an address. It stays in memory, because it may hold a secret. */
let draft: { user: string | null; address: string; text: string } | undefined;

function commandFor(text: string, from: string): string {
  const reset = `SET 'auto.offset.reset' = '${from}';`;
  if (!isShareable(text)) return `{ echo "${reset}"; cat statements.sql; } | ${command("sql")}`;
  const script = /\b(select|print)\b/i.test(text) ? `${reset} ${text.trim()}` : text.trim();
  // Double quotes leave SQL's single quotes readable. A leading comment must not look like an option.
  if (/^[^-][^"`$\\!]*$/.test(script) && !/^["`$\\!]/.test(script)) return `${command("sql", "-e")} "${script}"`;
  return command("sql", `--execute=${script}`);
}

export function Sql(): JSX.Element {
  if (!useAbout().sql) return <NotSetUp title="SQL" service="The SQL server" setting="sql.url=http://HOST:8088" />;
  return <Page title="SQL"><Workplace /></Page>;
}

function Workplace(): JSX.Element {
  const [address, setAddress] = useParam("text");
  const [wanted, setFrom] = useParam("from", "earliest");
  const from = wanted === "latest" ? wanted : "earliest";
  const [, setPage] = useParam("rows.page", "1");
  const { user } = useAbout();
  const [all, setAll] = useState(draft?.user === user && draft.address === address ? draft.text : address);
  const [chosen, setChosen] = useState<Chosen>({ text: all, line: 1, column: 1, isSelection: false });
  useLayoutEffect(() => void (draft = { user, address, text: all }), [user, address, all]);
  const catalogue = useRead("sql.catalogue", {}, CATALOGUE_MS);
  const words = useRead("sql.words", {});
  const handle = useRef<Handle>(null);
  const { run, start, stop, dismiss } = useRun();
  const begin = (): void => {
    if (!chosen.text.trim()) return;
    setAddress(isShareable(all) ? all : "");
    setPage("1");
    start(chosen, from);
  };
  const changed = (all: string, chosen: Chosen): void => {
    setAll(all);
    setChosen(chosen);
  };
  return (
    <div class="sql">
      <div class="stack">
        <Editor initial={all} handle={handle} words={words.data} sources={catalogue.data?.sources} changed={changed} run={begin} />
        <div class="row">
          <button type="button" class="primary" disabled={!chosen.text.trim()} onClick={begin}>{chosen.isSelection ? "Run selection" : "Run"}</button>
          <button type="button" disabled={!run?.isRunning} onClick={stop}>Stop</button>
          <Choice label="Read from" value={from} set={setFrom} options={[["earliest", "Earliest"], ["latest", "Latest"]]} />
          <small class="muted">Ctrl+Enter runs. Ctrl+Space completes.{useAbout().is_read_only && " Only read-only statements run here."}</small>
        </div>
        <small class="muted">{STARTS[from]}</small>
        <Results run={run} show={(line, column) => handle.current?.show(line, column)} />
        {chosen.text.trim() && (
          <div class="field command">
            <small class="muted">Equivalent command</small>
            <Code text={commandFor(chosen.text, from)} />
          </div>
        )}
      </div>
      <div class="stack">
        <Loaded of={catalogue}>{(it) => <Catalogue {...it} insert={(statement) => handle.current?.insert(statement)} />}</Loaded>
      </div>
      {run?.confirm !== undefined && (
        <Dialog title={`Drop, reset or terminate ${run.confirm}`} closed={dismiss}>
          <Form submit="Run" command={commandFor(run.chosen.text, from)} confirm={run.confirm} run={async () => (start(run.chosen, from, run.confirm), "")}>
            <p>You cannot undo this. No statement has run yet.</p>
          </Form>
        </Dialog>
      )}
    </div>
  );
}
