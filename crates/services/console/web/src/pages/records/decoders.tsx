// The choice of decoders, and the .proto files that the Protobuf decoder needs.
import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { useRead } from "../../api";
import { Choice } from "../../ui/fields";
import { DECODERS, type View, protoFiles, usesProtobuf } from "./query";
import { store, useStored, without } from "./stored";

/** As in the server. */
const FILES_MAX = 32;
const FILES_BYTES_MAX = 512 << 10;

const ALL = Object.entries(DECODERS);
const FOR_HEADERS = ALL.filter(([name]) => ["detect", "schema", "json", "text", "hex"].includes(name));

interface Props {
  view: View;
  change: (changes: Partial<View>) => void;
}

export function Decoders({ view, change }: Props): JSX.Element {
  return (
    <>
      <Choice label="Key decoder" value={view.key} set={(key) => change({ key, key_message: "" })} options={ALL} />
      <Choice label="Value decoder" value={view.value} set={(value) => change({ value, value_message: "" })} options={ALL} />
      <Choice label="Header decoder" value={view.headers} set={(headers) => change({ headers })} options={FOR_HEADERS} />
    </>
  );
}

export function ProtoFiles({ topic, view, change }: Props & { topic: string }): JSX.Element | null {
  const files = useStored("files", topic);
  const names = Object.keys(files);
  const found = useRead("records/messages", usesProtobuf(view) && names.length ? { topic, files: protoFiles(files) } : null);
  const [error, setError] = useState<string>();
  const id = useId();
  if (!usesProtobuf(view)) return null;
  const upload = async (input: HTMLInputElement): Promise<void> => {
    const chosen = [...(input.files ?? [])];
    const tooLarge = `Upload at most ${FILES_MAX} files per topic, and ${FILES_BYTES_MAX >> 10} KiB in total.`;
    try {
      if (new Blob(chosen).size > FILES_BYTES_MAX) throw new Error(tooLarge);
      const all = { ...files, ...Object.fromEntries(await Promise.all(chosen.map(async (it) => [it.name, await it.text()] as const))) };
      if (Object.keys(all).length > FILES_MAX || new Blob(Object.entries(all).flat()).size > FILES_BYTES_MAX) throw new Error(tooLarge);
      store("files", topic, all);
      setError(undefined);
    } catch (error) {
      setError((error as Error).message);
    }
    // The same file may be chosen again after an edit.
    input.value = "";
  };
  const message = (label: string, name: "key_message" | "value_message"): JSX.Element => {
    const options = [...new Set([view[name], ...(found.data?.messages ?? [])])].filter(Boolean).sort();
    return <Choice label={label} value={view[name]} set={(it) => change({ [name]: it })} options={[["", "Choose a message"], ...options]} />;
  };
  const problem = error ?? found.error?.message;
  return (
    <>
      <div class="record-controls">
        <div class="field">
          <label for={id}>Upload .proto files</label>
          <input id={id} type="file" accept=".proto" multiple aria-describedby={`${id}-hint`} aria-invalid={!!problem} onChange={(event) => upload(event.currentTarget)} />
          <small id={`${id}-hint`} class={problem ? "bad" : "muted"}>{problem ?? "Include the imported files. They are saved in this browser."}</small>
        </div>
        {view.key === "protobuf" && message("Key message", "key_message")}
        {view.value === "protobuf" && message("Value message", "value_message")}
      </div>
      {names.length > 0 && (
        <ul class="record-files" aria-label="Uploaded files">
          {names.map((name) => (
            <li key={name} class="row">
              <code>{name}</code>
              <button type="button" aria-label={`Remove ${name}`} onClick={() => store("files", topic, without(files, name))}>Remove</button>
              <small class="bad">{found.data?.problems.find(([file]) => file === name)?.[1]}</small>
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
