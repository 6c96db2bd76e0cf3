// A schema as text, and the differences between two.
import { structuredPatch } from "diff";
import { parse, stringify } from "lossless-json";
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { count, counted } from "../../format";
import type { SchemaVersion } from "../../types";
import { Empty } from "../../ui/states";

const DIFF_MS_MAX = 1000;
const DIFF_LINES_MAX = 5000;
const CONTEXT_LINES = 6;

export const KINDS = [
  { name: "AVRO", title: "Avro" },
  { name: "PROTOBUF", title: "Protobuf" },
  { name: "JSON", title: "JSON Schema" },
] as const;

export const kindOf = (name: string): (typeof KINDS)[number] | undefined => KINDS.find((it) => it.name === name);

/** Numbers keep their digits. The parser would lose a member named `__proto__`, so such a text stays as it is. */
export function indented({ kind, schema }: SchemaVersion): string {
  try {
    return kind === "PROTOBUF" || schema.includes("__proto__") ? schema : (stringify(parse(schema), null, 2) ?? schema);
  } catch {
    return schema;
  }
}

function comparable(version: SchemaVersion): string {
  const references = version.references.map((it) => `// refers to ${it.name}: ${it.subject}, version ${it.version}\n`);
  return `${references.join("")}${indented(version).trimEnd()}\n`;
}

export function Differences({ from, to }: { from: SchemaVersion; to: SchemaVersion }): JSX.Element {
  const options = { context: CONTEXT_LINES, timeout: DIFF_MS_MAX };
  const patch = useMemo(() => structuredPatch("", "", comparable(from), comparable(to), "", "", options), [from, to]);
  if (!patch) return <Empty title="These versions differ in too many lines">Compare them with <code>headwater schema diff</code>.</Empty>;
  if (!patch.hunks.length) return <Empty title="These versions have the same text">Choose another version.</Empty>;
  const lines = patch.hunks.flatMap((hunk) => [...(hunk.newStart > 1 ? [`@ line ${hunk.newStart}`] : []), ...hunk.lines]);
  const marked = (mark: string): number => lines.filter((line) => line.startsWith(mark)).length;
  return (
    <>
      <p class="muted">
        From version {from.version} to version {to.version}: {counted(marked("+"), "line")} added, {count(marked("-"))} removed.
        {lines.length > DIFF_LINES_MAX && ` Only the first ${count(DIFF_LINES_MAX)} lines are shown.`}
      </p>
      <pre class="differences">
        {lines.slice(0, DIFF_LINES_MAX).map((line, index) => {
          const Line = line.startsWith("+") ? "ins" : line.startsWith("-") ? "del" : "span";
          return <Line key={index} class={line.startsWith("@") ? "muted" : ""}>{line[0]} {line.slice(1)}</Line>;
        })}
      </pre>
    </>
  );
}
