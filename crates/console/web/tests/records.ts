// Calls the server's readings of records without a browser.
import type { RecordPage, RecordQuery } from "../src/types";
import type { Platform } from "./platform";

export const query = (topic: string, more: Partial<RecordQuery> = {}): RecordQuery => ({
  ...{ topic, partition: null, start: "oldest", cursor: null, is_committed_only: true, filter: null },
  formats: { key: "detect", value: "detect", headers: "detect" },
  ...more,
});

export const post = (platform: Platform, name: string, input: unknown, signal?: AbortSignal): Promise<Response> =>
  fetch(`${platform.url}/api/${name}`, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(input), signal });

export const downloadUrl = (platform: Platform, kind: string, input: RecordQuery): string =>
  `${platform.url}/api/records/download?${new URLSearchParams({ kind, query: JSON.stringify(input) })}`;

/** The last state of a page. A failure is thrown. */
export async function read(platform: Platform, input: RecordQuery): Promise<RecordPage> {
  const text = await (await post(platform, "records", input)).text();
  const line = JSON.parse(text.trim().split("\n").at(-2) ?? text) as { item?: RecordPage };
  if (!line.item) throw new Error(JSON.stringify(line));
  return line.item;
}

/** The rows of all pages. */
export async function readAll(platform: Platform, input: RecordQuery): Promise<RecordPage["rows"]> {
  const { rows, next } = await read(platform, input);
  return next ? [...rows, ...(await readAll(platform, { ...input, cursor: next }))] : rows;
}
