// Fills topics, and reads their records with or without a browser.
import type { Locator, Page } from "@playwright/test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { RecordPage, RecordQuery } from "../src/types";
import { createTopic } from "./fixtures";
import type { Platform } from "./platform";

/** A condition that takes long, and that no record meets. */
export const SLOW = "ARRAY_LENGTH(GENERATE_SERIES(1, CAST(offset % 2 AS INT) + 10000)) < 0";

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

/** The items of a streamed answer as they come. A failure is thrown. */
export async function* items<T>(response: Response): AsyncGenerator<T, undefined> {
  if (!response.ok) throw new Error(await response.text());
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", piece; (piece = await reader?.read()) && !piece.done; ) {
    const lines = (rest + piece.value).split("\n");
    rest = lines.pop() ?? "";
    for (const text of lines) {
      const line = JSON.parse(text) as { item?: T; end?: true };
      if (line.item) yield line.item;
      else if (!line.end) throw new Error(text);
    }
  }
}

/** The rows of all pages. */
export async function readAll(platform: Platform, input: RecordQuery): Promise<RecordPage["rows"]> {
  const { rows, next } = await read(platform, input);
  return next ? [...rows, ...(await readAll(platform, { ...input, cursor: next }))] : rows;
}

/** Creates a topic with records in the form of `headwater produce --json-lines`. */
export async function fill(platform: Platform, topic: string, records: object[], options = "-p 1"): Promise<void> {
  writeFileSync(join(platform.folder, topic), records.map((it) => JSON.stringify(it) + "\n").join(""));
  await createTopic(platform, topic, options);
  await platform.shell(`headwater produce ${topic} --json-lines ${topic}`);
}

export const rowsOf = (page: Page): Locator => page.getByRole("table", { name: "records" }).locator("tbody tr");

export async function search(page: Page, label: string, text: string): Promise<void> {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.keyboard.press("Enter");
}

export async function downloaded(page: Page, link: Locator): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), link.click()]);
  return readFileSync(await download.path(), "utf8");
}
