// The table of records, and the account of what a filter has read.
import type { JSX } from "preact";
import { go } from "../../address";
import { ZONE, bytes, count, counted, time } from "../../format";
import type { RecordRow, RecordTally } from "../../types";
import { type Selection, idOf } from "./resend";
import { Brief } from "./text";

interface Props {
  topicId: string;
  rows: RecordRow[];
  columns?: string[];
  /** A read-only console has none. */
  selection?: Selection;
  addressOf: (record: string) => string;
}

export function Rows({ topicId, rows, columns = [], selection, addressOf }: Props): JSX.Element {
  // The link in the row serves the keyboard.
  const open = (event: MouseEvent, row: RecordRow): void => {
    if (!(event.target as Element).closest("a, .record-check") && getSelection()?.isCollapsed !== false) go(addressOf(idOf(row)));
  };
  const current = selection?.records.filter((it) => it.topicId === topicId) ?? [];
  const selected = new Set(current.map(idOf));
  const check = (label: string, some: RecordRow[]): JSX.Element => {
    const ids = some.map(idOf);
    const set = (is: boolean): void => {
      const added = is ? some.map(({ partition, offset, origin }) => ({ topicId, partition, offset, origin })) : [];
      selection?.set([...current.filter((it) => !ids.includes(idOf(it))), ...added]);
    };
    return <label><input type="checkbox" aria-label={label} checked={ids.every((id) => selected.has(id))} onChange={(event) => set(event.currentTarget.checked)} /></label>;
  };
  return (
    <div class="table records" tabIndex={0} role="group" aria-label="Table of records">
      <table aria-label="records">
        <thead>
          <tr>
            {selection && <th class="record-check">{check("Select all on this page", rows)}</th>}
            <th>Time ({ZONE})</th><th class="numeric">Partition</th><th class="numeric">Offset</th><th>Key</th>
            {columns.map((name) => <th key={name}>{name.replace(/^value\./, "")}</th>)}
            <th>Value</th><th class="numeric">Size</th>
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={idOf(row)} onClick={(event) => open(event, row)}>
              {selection && <td class="record-check">{check(`Select record ${row.offset} of partition ${row.partition}`, [row])}</td>}
              <td class="muted record-time">{time(row.timestamp === "-1" ? null : row.timestamp)}</td>
              <td class="numeric record-partition">{row.partition}</td>
              <td class="numeric"><a href={addressOf(idOf(row))} aria-label={`Offset ${row.offset} of partition ${row.partition}`}>{row.offset}</a></td>
              <td class="mono record-key"><Brief of={row.key} /></td>
              {columns.map((name, index) => <td key={name} class="mono record-field" data-name={name}>{row.fields[index] ? <Brief of={row.fields[index]} /> : "–"}</td>)}
              <td class="mono record-value"><Brief of={row.value} none="tombstone" /></td>
              <td class="numeric muted">{bytes((row.key?.bytes ?? 0) + (row.value?.bytes ?? 0))}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export const readText = (tally: RecordTally): string => `${counted(tally.records, "record")} read (${bytes(tally.bytes)})`;

/** The reasons why the rows may not be what the user expects. */
export function Doubts({ tally, rows }: { tally: RecordTally; rows: RecordRow[] }): JSX.Element {
  const problem = rows.flatMap((row) => row.value?.problem ?? row.key?.problem ?? [])[0];
  return (
    <>
      {tally.unjudged > 0 && (
        <div class="notice warn">
          <strong>The filter could not evaluate {count(tally.unjudged)} of the records, and skipped them.</strong>
          {tally.reason}
        </div>
      )}
      {tally.absent.length > 0 && rows.length === 0 && (
        <div class="notice">No record that was read has {tally.absent.join(" or ")}. Check the spelling, and put strings in 'single quotes'.</div>
      )}
      {problem && <div class="notice warn"><strong>Some records could not be decoded, and are shown as hex.</strong>{problem}</div>}
    </>
  );
}
