// Keys, values and headers as text. JSON is never parsed, so its numbers keep their digits and it may be cut off.
import type { ComponentChildren, JSX } from "preact";
import type { RecordText } from "../../types";

/** Longer JSON has no colours, because each token is an element. */
const COLOURED_CHARS_MAX = 32_000;
const INDENT_LEVELS_MAX = 24;
const TOKEN = /"(?:[^"\\]|\\.?)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

/** The tokens of JSON, and the white space that indents them. */
function tokens(json: string): string[] {
  let depth = 0;
  const line = (change: number): string => "\n" + "  ".repeat(Math.min(Math.max((depth += change), 0), INDENT_LEVELS_MAX));
  return (json.match(TOKEN) ?? []).map((token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? token + line(0) : token === ":" ? ": " : token;
  });
}

export const indented = (json: string): string => tokens(json).join("");

/** The paths of the first values in JSON, which may be cut off. Only the first item of an array counts. */
export function paths(root: string, json: string, most: number): string[] {
  const found: string[] = [];
  // The name or the index at each open level.
  const open: (string | number)[] = [];
  const all = json.match(TOKEN) ?? [];
  for (const [index, token] of all.entries()) {
    const last = open.at(-1);
    if (found.length === most) break;
    if (token === "{" || token === "[") open.push(token === "{" ? "" : 0);
    else if (token === "}" || token === "]") open.pop();
    else if (token === ",") open[open.length - 1] = typeof last === "number" ? last + 1 : "";
    else if (all[index + 1] === ":") open[open.length - 1] = JSON.parse(token) as string;
    else if (token !== ":" && last !== undefined && last !== "" && open.every((it) => typeof it === "string" || it === 0)) found.push([root, ...open].join("."));
  }
  return found;
}

function coloured(json: string): ComponentChildren {
  return tokens(json).map((token, index, all) => {
    const kind = token.startsWith('"') ? (all[index + 1] === ": " ? "name" : "string") : /^[-\w]/.test(token) && "literal";
    return kind ? <span class={`json-${kind}`}>{token}</span> : token;
  });
}

const spaced = (hex: string): string => hex.replace(/..(?!$)/g, "$& ");

/** One line. Null and empty have their own look, so that no text can pass for them. */
export function Brief({ of, none = "null" }: { of: RecordText | null; none?: string }): JSX.Element {
  if (!of?.bytes && !of?.text) return <span class="badge plain">{of ? "empty" : none}</span>;
  return (
    <>
      {of.problem ? <span class="badge warn" title={of.problem}>not decoded</span> : of.format === "hex" && <span class="badge plain">hex</span>}
      {of.format === "hex" ? ` ${spaced(of.text)}` : of.text}
      {of.is_cut && "…"}
    </>
  );
}

export function Whole({ of }: { of: RecordText }): JSX.Element {
  const json = of.text.length > COLOURED_CHARS_MAX ? indented : coloured;
  return <pre tabIndex={0}>{of.format === "json" ? json(of.text) : of.format === "hex" ? spaced(of.text) : of.text}{of.is_cut && "…"}</pre>;
}
