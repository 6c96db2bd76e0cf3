// The choice of fields to show as columns. One record of the table suggests them.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useRead } from "../../api";
import type { RecordQuery, RecordRow } from "../../types";
import { Dialog } from "../../ui/action";
import { Check, Field } from "../../ui/fields";
import { COLUMNS_MAX, queryOfRecord } from "./query";
import { paths } from "./text";

const SUGGESTIONS_MAX = 200;
/** As in the server. */
const COLUMN_BYTES_MAX = 256;

interface Props {
  query: RecordQuery;
  /** The record whose fields are suggested. */
  record: string;
  set: (columns: string[]) => void;
}

export function Columns(props: Props): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const close = (): void => setOpen(false);
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>Columns</button>
      {isOpen && <Dialog title="Columns" closed={close}><Chooser {...props} close={close} /></Dialog>}
    </>
  );
}

/** The address has commas between the columns. */
const isValid = (column: string): boolean => !column.includes(",") && new Blob([column]).size <= COLUMN_BYTES_MAX;

function fieldsOf({ key, value, headers }: RecordRow): string[] {
  const inJson = [["key", key] as const, ["value", value] as const].flatMap(([root, of]) => (of?.format === "json" ? paths(root, of.text, SUGGESTIONS_MAX) : []));
  return [...inJson, ...headers.map(([name]) => `headers.${name}`)].filter(isValid);
}

function Chooser({ query, record, set, close }: Props & { close: () => void }): JSX.Element {
  // The first row changes in the live view.
  const [first] = useState(record);
  const sample = useRead("records/one", queryOfRecord(query, first));
  const [chosen, setChosen] = useState(query.columns ?? []);
  const [typed, setTyped] = useState("");
  const other = typed.trim().replace(/^(?!(key|value|headers)\.|$)/, "value.");
  const all = [...new Set([...chosen, other])].filter(Boolean);
  const error = !isValid(other) ? `Use no comma, and at most ${COLUMN_BYTES_MAX} bytes.` : all.length > COLUMNS_MAX ? `Choose at most ${COLUMNS_MAX} columns.` : null;
  const apply = (event: Event): void => {
    event.preventDefault();
    close();
    set(all);
  };
  const offered = [...new Set([...(query.columns ?? []), ...(sample.data ? fieldsOf(sample.data) : [])])];
  return (
    <form class="stack" onSubmit={apply}>
      <p class="muted">Choose fields to show as columns. The suggestions come from one record on this page.</p>
      <div class="record-columns mono">
        {offered.map((name) => <Check key={name} label={name} value={chosen.includes(name)} set={(is) => setChosen(is ? [...chosen, name] : chosen.filter((it) => it !== name))} />)}
      </div>
      {offered.length === 0 && (sample.data || sample.error ? <p class="muted">{sample.error?.message ?? "This record has no fields. A decoder under Options may find them."}</p> : <div class="loading" role="status">Loading…</div>)}
      <Field label="Another field" value={typed} set={setTyped} error={error} hint="For example: value.address.city, value.items.0.sku, key.id or headers.source" />
      <div class="row end">
        <button type="button" onClick={close}>Cancel</button>
        <button type="submit" class="primary" disabled={!!error}>Apply</button>
      </div>
    </form>
  );
}
