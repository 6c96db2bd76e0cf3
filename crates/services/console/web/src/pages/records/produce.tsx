// The form that produces one record.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useAbout } from "../../about";
import { call, useRead } from "../../api";
import { command, quote } from "../../format";
import type { NewPayload, RecordRow, RecordText } from "../../types";
import { Form } from "../../ui/action";
import { Choice, Field } from "../../ui/fields";
import { partitionOptions } from "./controls";
import { indented } from "./text";

interface Payload {
  format: NewPayload["format"] | "null";
  text: string;
  /** The chosen subject. Without one, the schema of the shown record counts, or else the topic's own subject. */
  subject?: string;
  shown?: { id: number; message: string | null };
  /** Until the user types, an empty payload with a schema shows a sample. */
  isTyped?: boolean;
}

interface Draft {
  key: Payload;
  value: Payload;
  headers: [string, Payload][];
  partition: string;
}

const NULL: Payload = { format: "null", text: "" };
const PLAIN = [["text", "Text"], ["json", "JSON"], ["hex", "Hex"]] as const;

/** The draft that repeats a record. There is none if the page has only a part of the record. */
export function draftOf(row: RecordRow): Draft | undefined {
  const all = [row.key, row.value, ...row.headers.map(([, value]) => value)];
  if (row.lacks_headers || all.some((it) => it?.is_cut || it?.schema?.id === null)) return undefined;
  const payload = (of: RecordText | null): Payload => {
    if (of?.schema?.id == null) return of ? { format: of.format as Payload["format"], text: of.text } : NULL;
    return { format: "schema", text: indented(of.text), shown: { id: of.schema.id, message: of.schema.kind === "PROTOBUF" ? of.schema.name : null } };
  };
  // The new record names its schemas in its key and value.
  const isStale = (name: string): boolean => (name === "__key_schema_id" && !!row.key?.schema) || (name === "__value_schema_id" && !!row.value?.schema);
  const headers = row.headers.filter(([name]) => !isStale(name)).map(([name, value]): [string, Payload] => [name, payload(value)]);
  return { key: payload(row.key), value: payload(row.value), headers, partition: String(row.partition) };
}

function fault({ format, text }: Payload): string | undefined {
  if (format === "hex" && !/^([0-9a-f]{2})*$/i.test(text.replace(/\s/g, ""))) return "Enter pairs of hex digits.";
  try {
    if (format === "json" || format === "schema") JSON.parse(text);
  } catch (error) {
    return text ? `Invalid JSON: ${(error as Error).message}` : "Enter JSON.";
  }
}

function toSend({ format, text, shown, subject }: Payload, schema = shown): NewPayload | null {
  return format === "null" ? null : format === "schema" ? { format, text, id: schema?.id ?? 0, message: schema?.message ?? null, ...(subject ? { subject } : {}) } : { format, text };
}

/** A payload as `headwater produce --json-lines` takes it. */
function inLine(payload: NewPayload | null): string {
  if (payload?.format === "schema") return payload.text.replace(/\s*[\r\n]\s*/g, " ");
  return JSON.stringify(payload?.format === "hex" ? { hex: payload.text.replace(/\s/g, "") } : (payload?.text ?? null));
}

/** The state of a key or a value, its fields, and the payload to send. */
function usePart(topic: string, title: "Key" | "Value", first: Payload | undefined): { fields: JSX.Element; isReady: boolean; payload: NewPayload | null } {
  const [edited, setPart] = useState(first);
  const { registry } = useAbout();
  const subjects = useRead("records/subjects", registry ? { name: topic } : null);
  const own = subjects.data?.find((it) => it === `${topic}-${title.toLowerCase()}`);
  // The readers of a topic with a schema would fail at a plain text.
  const chosen: Payload = edited ?? (own ? { format: "schema", text: "" } : title === "Key" ? NULL : { format: "text", text: "" });
  const isSchema = chosen.format === "schema";
  const subject = chosen.subject ?? (chosen.shown ? "" : (own ?? ""));
  const sample = useRead("records/sample", isSchema && subject ? { topic, subject } : null);
  const isSample = !chosen.text && !chosen.isTyped;
  const part = isSample && sample.data ? { ...chosen, text: indented(sample.data.text) } : chosen;
  const sampleProblem = isSample && (sample.error?.message ?? (sample.data?.problem && `Edit this sample, because it does not match the schema yet: ${sample.data.problem}`));
  const latest = useRead("records/schema-id", isSchema && subject ? { topic, subject } : null);
  const schema = subject ? (latest.data === undefined ? undefined : { id: latest.data, message: null }) : part.shown;
  const formats: (readonly [Payload["format"], string])[] = [
    ...PLAIN,
    ...(registry ? [["schema", "Schema registry"] as const] : []),
    ["null", title === "Key" ? "No key" : "Tombstone"],
  ];
  const unchosen: [string, string] = ["", part.shown ? `Schema ${part.shown.id}` : "Choose a subject"];
  const isNull = part.format === "null";
  const type = (text: string): void => setPart({ ...chosen, text, isTyped: true, format: isNull ? "text" : part.format });
  const hint = isNull && title === "Value" ? "A tombstone deletes its key from a compacted topic." : sampleProblem || (fault(part) ?? (isSample && isSchema && "This sample was generated from the schema."));
  const fields = (
    <div class="record-part">
      <Field label={title} lines={title === "Value" ? 7 : isSchema ? 3 : 1} value={isNull ? "" : part.text} set={type} placeholder={isNull ? "null" : ""} error={part.text ? fault(part) : null} hint={hint} />
      <div class="stack">
        <Choice label={`${title} format`} value={part.format} set={(format) => setPart({ ...chosen, format })} options={formats} />
        {isSchema && <Choice label={`${title} subject`} value={subject} set={(subject) => setPart({ ...chosen, subject })} options={[unchosen, ...(subjects.data ?? [])]} error={(subjects.error ?? latest.error)?.message} hint={subject && "The JSON is serialized with its latest version."} />}
        {sample.data && !isSample && <button type="button" aria-label={`Use a sample ${title.toLowerCase()}`} onClick={() => setPart({ ...chosen, text: "", isTyped: false })}>Use a sample</button>}
      </div>
    </div>
  );
  return { fields, isReady: !fault(part) && (!isSchema || !!schema), payload: toSend(part, schema) };
}

export function ProduceForm({ topic, partitions, draft }: { topic: string; partitions: number; draft?: Draft }): JSX.Element {
  const [key, value] = [usePart(topic, "Key", draft?.key), usePart(topic, "Value", draft?.value)];
  const [headers, setHeaders] = useState(draft?.headers ?? []);
  const [partition, setPartition] = useState(draft?.partition ?? "");
  const sent = headers.map(([name, value]): [string, NewPayload | null] => [name, toSend(value)]);
  const inHeaders = sent.length ? `,"headers":[${sent.map(([name, value]) => `[${JSON.stringify(name)},${inLine(value)}]`).join(",")}]` : "";
  const line = `{"key":${inLine(key.payload)},"value":${inLine(value.payload)}${inHeaders}}`;
  const flags = (payload: NewPayload | null, id: string, message: string): (string | number)[] =>
    payload?.format === "schema" ? [id, payload.id, ...(payload.message ? [message, payload.message] : [])] : [];
  const words = [...(partition ? ["--partition", partition] : []), ...flags(key.payload, "--key-schema-id", "--key-message"), ...flags(value.payload, "--value-schema-id", "--message")];
  const run = async (): Promise<string> => {
    const place = await call("records/produce", { topic, partition: partition ? Number(partition) : null, key: key.payload, value: value.payload, headers: sent });
    return `Produced a record to partition ${place.partition}${place.offset === null ? "" : ` at offset ${place.offset}`}.`;
  };
  const isReady = key.isReady && value.isReady && !headers.some(([, value]) => fault(value));
  return (
    <Form submit="Produce" run={run} disabled={!isReady} command={`printf '%s\\n' ${quote(line)} | ${command("produce", "--json-lines", ...words, topic.startsWith("-") && "--", topic)}`}>
      {key.fields}
      {value.fields}
      {headers.map(([name, value], index) => {
        const set = (name: string, value: Payload): void => setHeaders(headers.with(index, [name, value]));
        return (
          <div key={index} class="record-header" role="group" aria-label={`Header ${index + 1}`}>
            <Field label="Header name" value={name} set={(name) => set(name, value)} />
            <Field label="Header value" value={value.text} set={(text) => set(name, { ...value, text, format: value.format === "null" ? "text" : value.format })} error={fault(value)} />
            <Choice label="Format" value={value.format} set={(format) => set(name, format === "null" ? NULL : { ...value, format })} options={[...PLAIN, ["null", "Null"]]} />
            <button type="button" onClick={() => setHeaders(headers.toSpliced(index, 1))}>Remove</button>
          </div>
        );
      })}
      <div><button type="button" onClick={() => setHeaders([...headers, ["", { format: "text", text: "" }]])}>Add a header</button></div>
      <div class="row"><Choice label="Partition" value={partition} set={setPartition} options={partitionOptions(partitions, "By key")} /></div>
    </Form>
  );
}
