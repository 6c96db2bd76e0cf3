// The table of records, and the account of what a filter has read.
import type { JSX } from "preact";
import { go } from "../../address";
import { bytes, count, counted, time } from "../../format";
import type { RecordRow, RecordTally } from "../../types";
import { Brief } from "./text";

export const idOf = (row: RecordRow): string => `${row.partition}-${row.offset}`;

export function Rows({ rows, addressOf }: { rows: RecordRow[]; addressOf: (record: string) => string }): JSX.Element {
  // The link in the row serves the keyboard.
  const open = (event: MouseEvent, row: RecordRow): void => {
    if (!(event.target as Element).closest("a") && getSelection()?.isCollapsed !== false) go(addressOf(idOf(row)));
  };
  return (
    <div class="table records" tabIndex={0} role="group" aria-label="Table of records">
      <table aria-label="records">
        <thead>
          <tr><th>Time</th><th class="numeric">Partition</th><th class="numeric">Offset</th><th>Key</th><th>Value</th><th class="numeric">Size</th></tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={idOf(row)} onClick={(event) => open(event, row)}>
              <td class="muted record-time">{time(row.timestamp === "-1" ? null : row.timestamp)}</td>
              <td class="numeric">{row.partition}</td>
              <td class="numeric"><a href={addressOf(idOf(row))} aria-label={`Offset ${row.offset} of partition ${row.partition}`}>{row.offset}</a></td>
              <td class="mono record-key"><Brief of={row.key} /></td>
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
          <strong>The filter could not judge {count(tally.unjudged)} of the records, and leaves them out.</strong>
          {tally.reason}
        </div>
      )}
      {tally.absent.length > 0 && rows.length === 0 && (
        <div class="notice">No record that was read has {tally.absent.join(" or ")}. Check the spelling, and put texts in 'single quotes'.</div>
      )}
      {problem && <div class="notice warn"><strong>Some records are shown as bytes.</strong>{problem}</div>}
    </>
  );
}
