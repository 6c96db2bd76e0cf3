// Readings of records while the topic or the cluster changes.
import { once } from "node:events";
import { type ClientHttp2Stream, connect } from "node:http2";
import { finished } from "node:stream/promises";
import type { RecordNews, RecordPage } from "../src/types";
import { createTopic, expect, inspect, test } from "./fixtures";
import { startNodes } from "./nodes";
import { startConsole } from "./platform";
import { SLOW, downloadUrl, items, post, query, read, readAll } from "./records";

test("a partition without a leader is named, and the others are read", async ({ page }) => {
  test.slow();
  const nodes = await startNodes();
  try {
    await expect(async () => expect((await nodes.shell("headwater cluster describe")).match(/active/g)).toHaveLength(3)).toPass();
    await createTopic(nodes, "split", "--assignment 1,3");
    for (const topic of ["many", "large"]) await createTopic(nodes, topic, "--assignment 3");
    await nodes.shell(`seq 1 60 | headwater produce split --partition 0; seq 61 70 | headwater produce split --partition 1
      headwater perf produce many -n 200000 -s 20; headwater perf produce large -n 100 -s 500000`);
    const rows = page.getByRole("table", { name: "records" }).locator("tbody tr");
    const notice = page.getByText("Partition 1 has no leader, so its records are missing here.");
    await page.goto(`${nodes.url}/topics/split?from=live`);
    await expect(page.getByText("Waiting for new records")).toBeVisible();
    // The download is larger than the buffers, and the filter is slow. So both still run when the node dies.
    const download = await fetch(downloadUrl(nodes, "jsonl", query("large")));
    const filter = items<RecordPage>(await post(nodes, "records", query("many", { filter: { sql: SLOW } })));
    await filter.next();

    await nodes.killNode(3);
    // At first the metadata still names the dead leader.
    const first = await read(nodes, query("split"));
    expect(first).toMatchObject({ rows: { length: 50 }, offline: [1] });
    await expect(download.arrayBuffer()).rejects.toThrow();
    let last;
    for await (const state of filter) last = state;
    expect(last).toMatchObject({ offline: [0], next: null });
    await expect(notice).toBeVisible();
    await nodes.shell("echo during | headwater produce split --partition 0");
    await expect(rows).toHaveText([/during/]);

    expect(await read(nodes, query("split", { cursor: first.next }))).toMatchObject({ rows: { length: 10 }, offline: [1], next: null });
    const refused = await fetch(downloadUrl(nodes, "csv", query("split")));
    expect([refused.status, await refused.text()]).toEqual([503, expect.stringContaining("Partition 1 has no leader")]);
    expect(await (await post(nodes, "records/one", query("split", { cursor: "1:0-1" }))).text()).toContain("Partition 1 has no leader");
    expect(await (await fetch(downloadUrl(nodes, "jsonl", query("split", { partition: 0 })))).text()).toContain("during");
    await page.goto(`${nodes.url}/topics/split?filter=6`);
    await expect(notice).toBeVisible();
    await expect(rows).toHaveCount(7);
    await expect(page.getByRole("link", { name: "CSV" })).toHaveCount(0);
    await inspect(page, "records-offline");

    // The old records of a partition that returns are not news. A later page has them.
    await page.goto(`${nodes.url}/topics/split?from=live`);
    await expect(notice).toBeVisible();
    nodes.startNode(3);
    await expect(notice).toBeHidden();
    // Another broker may learn of the leader later.
    await expect(async () => {
      const rest = await readAll(nodes, query("split", { cursor: first.next }));
      expect([...first.rows, ...rest].map((it) => Number(it.value?.text))).toEqual(Array.from({ length: 70 }, (_, index) => index + 1));
    }).toPass();
    await nodes.shell("echo after | headwater produce split --partition 1");
    await expect(rows).toHaveText([/after/]);
  } finally {
    await nodes.stop();
  }
});

test("the live view reads added partitions, and no reading goes on in a new topic of the same name @kafka", async ({ page, demo }) => {
  const fill = "headwater perf produce rec-again -n 100 -s 500000";
  await createTopic(demo, "rec-again", "-p 1");
  await demo.shell(fill);
  const { next } = await read(demo, query("rec-again"));
  expect((await read(demo, query("rec-again", { cursor: next }))).rows[0]?.offset).toBe("50");
  const download = await fetch(downloadUrl(demo, "jsonl", query("rec-again")));
  const live = items<RecordNews>(await post(demo, "records/live", query("rec-again")));
  await live.next();
  await demo.shell("headwater topic alter rec-again --partitions 2");
  await expect(() => read(demo, query("rec-again", { partition: 1 }))).toPass();
  await demo.shell("echo added | headwater produce rec-again --partition 1");
  let rows: RecordNews["rows"] | undefined = [];
  while (rows?.length === 0) rows = (await live.next()).value?.rows;
  expect(rows).toMatchObject([{ partition: 1, value: { text: "added" } }]);

  await demo.shell("headwater topic delete rec-again");
  await expect(() => expect(read(demo, query("rec-again"))).rejects.toThrow("UNKNOWN_TOPIC")).toPass();
  await createTopic(demo, "rec-again", "-p 2");
  await demo.shell(`${fill}; ${fill}`);
  await expect(download.arrayBuffer()).rejects.toThrow();
  const drain = async (): Promise<void> => {
    for await (const news of live) expect(news.rows).toEqual([]);
  };
  await expect(drain()).rejects.toThrow(/created again|UNKNOWN_TOPIC/);

  await page.goto(`${demo.url}/topics/rec-again?${new URLSearchParams({ from: "oldest", page: next ?? "" })}`);
  await expect(page.getByRole("alert")).toContainText(/deleted and created again\s*Go back to the first page/);
  await page.getByRole("button", { name: "First page" }).click();
  await expect(page.getByRole("table", { name: "records" }).locator("tbody tr")).toHaveCount(50);
});

test("a client that reads no more over HTTP/2 loses its places", async ({ demo }) => {
  await createTopic(demo, "rec-unread", "-p 1");
  await demo.shell("headwater perf produce rec-unread -n 20 -s 100000");
  const own = await startConsole(demo.parts, "--set", "idle.timeout.ms=15000");
  // This client answers each ping, so its connection stays.
  const session = connect(own.url).on("error", () => {});
  const ask = (method: string, path: string, body?: string): ClientHttp2Stream =>
    session.request({ ":method": method, ":path": path, "content-type": "application/json" }, { endStream: false }).end(body);
  const status = async (stream: ClientHttp2Stream): Promise<unknown> => (await once(stream, "response"))[0][":status"];
  try {
    const downloads = Array.from({ length: 16 }, () => ask("GET", downloadUrl(own, "jsonl", query("rec-unread")).slice(own.url.length)));
    const ends = downloads.map((it) => finished(it).then(() => "whole", () => "broken"));
    expect(await Promise.all(downloads.map(status))).toEqual(Array(16).fill(200));
    const live = (): ClientHttp2Stream => ask("POST", "/api/records/live", JSON.stringify(query("rec-unread"))).on("error", () => {}).resume();
    for (let held = 0; held < 16; held++) await expect.poll(() => status(live())).toBe(200);
    for (const it of downloads) it.resume();
    expect(await Promise.all(ends)).toEqual(Array(16).fill("broken"));
  } finally {
    session.destroy();
    await own.stop();
  }
});
