// One record in a dialog.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useRead } from "../../api";
import { bytes, zonedTime } from "../../format";
import { onTopic } from "../../permissions";
import type { RecordFormat, RecordQuery, RecordRow, RecordText } from "../../types";
import { Action, Dialog } from "../../ui/action";
import { Badge } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Download } from "./download";
import { ProduceForm, draftOf } from "./produce";
import { DECODERS, downloadUrl } from "./query";
import { Brief, Whole } from "./text";

const KINDS: Record<string, string> = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema", json: "JSON", text: "Text", hex: "Hex" };

interface Props {
  /** The query for this record alone. */
  query: RecordQuery;
  record: string;
  partitions: number;
  address: string;
  closed: () => void;
}

export function Detail({ query, record, partitions, address, closed }: Props): JSX.Element {
  const reading = useRead("records/one", query);
  const [partition, offset] = record.split("-");
  // The form cannot encode the JSON of most decoders, so it gets the record as it is stored.
  const { key, value } = reading.data ?? {};
  const stored = (of: RecordText | null | undefined, format: RecordFormat): RecordFormat => (!of?.source ? format : of.source === "connect_envelope" ? "json" : "hex");
  const formats = { ...query.formats, key: stored(key, query.formats.key), value: stored(value, query.formats.value) };
  const isConverted = !!(key?.source || value?.source);
  const original = useRead("records/one", isConverted ? { ...query, formats } : null);
  const repeated = (isConverted ? original : reading).data;
  const draft = repeated && draftOf(repeated);
  return (
    <Dialog title={`Offset ${offset ?? "?"} of partition ${partition}`} closed={closed}>
      <div class="stack record-detail">
        <form method="dialog"><button>Close</button></form>
        <Loaded of={reading}>
          {(row) => (
            <>
              <div class="muted">{row.timestamp === "-1" ? "No timestamp" : `${zonedTime(row.timestamp)} · timestamp ${row.timestamp}`}</div>
              <Part title="Key" of={row.key} none="null" whole={downloadUrl(query, "key")} />
              <Part title="Value" of={row.value} none="tombstone" whole={downloadUrl(query, "value")} />
              <Headers row={row} />
              <div class="row">
                {draft && <Action label="Produce again" needs={onTopic("WRITE", query.topic)}><ProduceForm topic={query.topic} partitions={partitions} draft={draft} /></Action>}
                <Download query={query} kind="jsonl" label="Download as JSON" />
                <Copy label="Copy link" text={address} />
              </div>
            </>
          )}
        </Loaded>
      </div>
    </Dialog>
  );
}

function Copy({ label, text }: { label: string; text: string }): JSX.Element | null {
  const [isDone, setDone] = useState(false);
  return isSecureContext ? <button type="button" onClick={() => navigator.clipboard.writeText(text).then(() => setDone(true))}>{isDone ? "Copied" : label}</button> : null;
}

function Part({ title, of, none, whole }: { title: string; of: RecordText | null; none: string; whole: string }): JSX.Element {
  const hasText = !!of?.text;
  return (
    <section class="field" aria-label={title}>
      <div class="row">
        <h3>{title}</h3>
        {!hasText && <Brief of={of} none={none} />}
        {hasText && <Badge>{of.source ? DECODERS[of.source] : KINDS[of.schema?.kind ?? of.format]}</Badge>}
        {hasText && <span class="muted">{bytes(of.bytes)}{of.schema?.id != null && ` · schema ${of.schema.id}`}</span>}
        {hasText && <a download href={whole}>Download raw bytes</a>}
      </div>
      {of?.problem && <div class="notice warn">{of.problem}</div>}
      {of?.is_cut && <div class="notice">This {title.toLowerCase()} is truncated. Download it to see all of it.</div>}
      {hasText && <div class="code"><Whole of={of} />{!of.is_cut && <Copy label="Copy" text={of.text} />}</div>}
    </section>
  );
}

function Headers({ row }: { row: RecordRow }): JSX.Element {
  return (
    <section class="field" aria-label="Headers">
      <div class="row"><h3>Headers</h3>{row.headers.length === 0 && <Badge>none</Badge>}</div>
      {row.headers.length > 0 && (
        <dl class="record-headers mono">
          {row.headers.map(([name, value], index) => <div key={index}><dt>{name}</dt><dd><Brief of={value} /></dd></div>)}
        </dl>
      )}
      {row.lacks_headers && <div class="notice">The headers are truncated. The JSON download has all of them.</div>}
    </section>
  );
}
