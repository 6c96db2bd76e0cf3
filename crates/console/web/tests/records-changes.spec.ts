// Readings of records while the topic or the cluster changes.
import type { RecordNews, RecordPage } from "../src/types";
import { createTopic, expect, inspect, test } from "./fixtures";
import { startNodes } from "./nodes";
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

test("the live view reads added partitions, and no reading goes on in a new topic of the same name @kafka", async ({ demo }) => {
  const fill = "headwater perf produce rec-again -n 100 -s 500000";
  await createTopic(demo, "rec-again", "-p 1");
  await demo.shell(fill);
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
});
