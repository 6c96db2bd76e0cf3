// A download of all records of a query, with its decoders.
import type { JSX } from "preact";
import { apiUrl } from "../../address";
import type { RecordQuery } from "../../types";
import { downloadUrl } from "./query";

/** A query with .proto files fits no URL, so a form sends it. An error then shows in a new tab. */
export function Download({ query, kind, label }: { query: RecordQuery; kind: "jsonl" | "csv"; label: string }): JSX.Element {
  if (!query.protobuf) return <a class="button" download href={downloadUrl(query, kind)}>{label}</a>;
  return (
    <form method="post" action={apiUrl("records/export")} enctype="text/plain" target="_blank">
      <input type="hidden" name="export" value={JSON.stringify({ kind, query })} />
      <button>{label}</button>
    </form>
  );
}
