// Emptying a topic, reassignments, elections, a connector's offsets, and the numbers around them.
import type { Locator, Page } from "@playwright/test";
import { commandOf, createTopic, expect, expectDenied, inspect, logIn, open, test } from "./fixtures";
import { startNodes } from "./nodes";
import type { Platform } from "./platform";

const submitOf = (dialog: Locator): Locator => dialog.locator("[type=submit]");
const figure = (page: Page, name: string): Locator => page.locator(".figures > div").filter({ hasText: name }).locator("dd");
const rows = (within: Page | Locator, name: string): Locator => within.getByRole("table", { name, exact: true }).locator("tbody tr");

async function submit(dialog: Locator, confirm?: string): Promise<string> {
  if (confirm) await dialog.getByLabel("Type the name").fill(confirm);
  await expect(submitOf(dialog)).toBeEnabled();
  const line = await commandOf(dialog);
  await submitOf(dialog).click();
  await expect(dialog).toHaveCount(0);
  return line;
}

interface Partition {
  leader: number | null;
  replicas: number[];
  isr: number[];
  offsets: { earliest: number };
}

/** One fact of each partition, by the command line. It waits until a broker tells the wanted ones. */
const awaitFacts = (platform: Platform, topic: string, fact: (it: Partition) => unknown, wanted: unknown[]): Promise<void> =>
  expect(async () => {
    const { topics } = JSON.parse(await platform.shell(`headwater topic describe ${topic} --offsets -o json`)) as { topics: [{ partitions: Partition[] }] };
    expect(topics[0].partitions.map(fact)).toEqual(wanted);
  }).toPass();

test("a partition and then the whole topic are emptied, and its group is out of range @kafka", async ({ page, demo }) => {
  const name = "emptied";
  await createTopic(demo, name, "-p 2");
  const fill = (): Promise<string> => demo.shell(`for p in 0 1; do seq 10 | headwater produce ${name} -p $p; done`);
  await fill();
  await demo.shell(`headwater group reset-offsets ${name} --topic ${name} --to-offset 4 --execute`);
  await page.goto(`${demo.url}/topics/${name}/partitions`);
  let dialog = await open(page, "Empty topic");
  await expect(rows(dialog, "deletions")).toHaveCount(2);
  await dialog.getByLabel("Type the name").fill(name);
  for (const [text, error] of [["x", "Enter numbers"], ["2", "The highest number is 1"], ["1,1", "each number once"]] as const) {
    await dialog.getByLabel("Partitions").fill(text);
    await expect(dialog).toContainText(error);
    await expect(submitOf(dialog)).toBeDisabled();
  }
  await dialog.getByLabel("Partitions").fill("1");
  await expect(rows(dialog, "deletions")).toHaveCount(1);
  await expect(dialog).toContainText(`not been read yet by the consumer group ${name}.`);
  await inspect(page, "topic-empty");
  const line = await submit(dialog);
  await awaitFacts(demo, name, (it) => it.offsets.earliest, [0, 10]);
  await expect(figure(page, "Records")).toHaveText("10");

  await page.goto(`${demo.url}/groups/${name}`);
  await expect(rows(page, "offsets").locator("td:last-child")).toHaveText(["6", "out of range"]);
  await inspect(page, "group-out-of-range");

  await page.goto(`${demo.url}/topics/${name}/partitions`);
  await submit(await open(page, "Empty topic"), name);
  await expect(figure(page, "Records")).toHaveText("0");
  dialog = await open(page, "Empty topic");
  await expect(dialog).toContainText("There are no records to delete");
  await fill();
  await demo.shell(line);
  await awaitFacts(demo, name, (it) => it.offsets.earliest, [10, 20]);
});

test("a compacted topic and the topic of a service keep their records", async ({ page, demo }) => {
  await createTopic(demo, "empty-compacted", "-p 1 -c cleanup.policy=compact");
  await demo.shell(`echo '{"key":"k","value":"v"}' | headwater produce empty-compacted --json-lines`);
  await page.goto(`${demo.url}/topics/empty-compacted/partitions`);
  let dialog = await open(page, "Empty topic");
  await dialog.getByLabel("Type the name").fill("empty-compacted");
  await expect(dialog.getByRole("alert")).toContainText(/is compacted.*cleanup.policy/);
  await expect(submitOf(dialog)).toBeDisabled();
  await inspect(page, "topic-empty-compacted");
  const data = { topic: "empty-compacted", partitions: [] };
  expect((await page.request.post(`${demo.url}/api/topics.empty`, { data })).status()).toBe(400);
  await awaitFacts(demo, "empty-compacted", (it) => it.offsets.earliest, [0]);

  await page.goto(`${demo.url}/topics/_schemas/partitions`);
  dialog = await open(page, "Empty topic");
  await dialog.getByLabel("Type the name").fill("_schemas");
  await expect(dialog.getByRole("alert")).toContainText("A service keeps its state");
  await expect(submitOf(dialog)).toBeDisabled();
});

test("markers count neither as records nor as lag, and an estimate has its sign @kafka", async ({ page, demo }) => {
  await createTopic(demo, "counted", "-p 1");
  await demo.shell("for _ in 1 2 3; do seq 3 | headwater produce counted --transactional-id counted; done");
  await page.goto(`${demo.url}/topics/counted/partitions`);
  await expect(rows(page, "partitions").locator("td").nth(4)).toHaveText("12");
  await expect(figure(page, "Records")).toHaveText("9");
  await demo.shell("headwater group reset-offsets counted --topic counted --to-offset 11 --execute");
  await page.getByRole("link", { name: "Consumers" }).click();
  await expect(rows(page, "consumers").locator("td:last-child")).toHaveText(["0"]);
  await demo.shell("seq 5000 | headwater produce counted");
  await expect(figure(page, "Records")).toHaveText(/^≈\s5,0\d\d$/);
  await expect(page.getByText("Estimated from offsets")).toBeVisible();
});

test("a setting shows a default that the broker has in hours, and two pages agree on the size", async ({ page, secured }) => {
  await createTopic(secured, "sized", "-p 1 -c retention.ms=7200000");
  await secured.shell("seq 500 | headwater produce sized");
  await logIn(page, secured, "admin", "/topics/sized/settings");
  await expect(page.getByRole("row").filter({ hasText: "7200000" })).toContainText("604800000 (7 d)");
  await expect(async () => {
    await page.goto(`${secured.url}/topics`);
    await expect(figure(page, "Size")).toHaveText(/B$/);
    const size = await figure(page, "Size").innerText();
    await page.goto(secured.url);
    await expect(figure(page, "Size")).toHaveText(size, { timeout: 10_000 });
  }).toPass();
});

test("partitions are reassigned, and get their preferred and then an unclean leader", async ({ page }) => {
  test.slow();
  const nodes = await startNodes();
  try {
    await expect(async () => expect((await nodes.shell("headwater cluster describe")).match(/active/g)).toHaveLength(3)).toPass();
    await createTopic(nodes, "moved", "--assignment 1,1");
    await nodes.shell("seq 100 | headwater produce moved -p 0");
    await page.goto(`${nodes.url}/topics/moved/partitions`);
    let dialog = await open(page, "Reassign partitions");
    await dialog.getByLabel("Change").selectOption("factor");
    await dialog.getByLabel("Replication factor", { exact: true }).fill("4");
    await expect(dialog.getByRole("alert")).toContainText("only 3 brokers");
    await dialog.getByLabel("Change").selectOption("brokers");
    await dialog.getByLabel("Brokers", { exact: true }).fill("9");
    await expect(dialog.getByRole("alert")).toContainText("no node 9");
    await expect(submitOf(dialog)).toBeDisabled();
    await dialog.getByLabel("Brokers", { exact: true }).fill("2,1");
    await dialog.getByLabel("Partitions", { exact: true }).fill("0");
    await dialog.getByLabel("Throttle").fill("50");
    await expect(rows(dialog, "planned reassignments")).toHaveText([/moved-0\s*1\s*2, 1/]);
    await inspect(page, "reassign");
    await awaitFacts(nodes, "moved", (it) => it.replicas, [[1], [1]]);
    const line = await submit(dialog);
    await awaitFacts(nodes, "moved", (it) => [it.replicas, it.isr.length], [[[2, 1], 2], [[1], 1]]);
    await expect.poll(() => nodes.shell("headwater partition throttle")).toContain("Nothing is throttled");
    expect(await nodes.shell(line)).toContain("No partition moves.");

    dialog = await open(page, "Elect leaders");
    await expect(rows(dialog, "elections")).toHaveText([/moved-0\s*Broker 1\s*Broker 2/]);
    const preferred = await submit(dialog);
    await awaitFacts(nodes, "moved", (it) => it.leader, [2, 1]);
    await expect.poll(() => nodes.shell(preferred)).toContain("No partition needs an election.");

    await page.goto(`${nodes.url}/brokers`);
    await submit(await open(page, "Balance partitions"));
    await expect.poll(() => nodes.shell("headwater partition reassign --balance")).toContain("No partition moves.");

    // The only replica is lost, and the reassignment gives the partition an empty one.
    await createTopic(nodes, "lost", "--assignment 3");
    await nodes.killNode(3);
    await awaitFacts(nodes, "lost", (it) => it.leader, [null]);
    await nodes.shell("headwater partition reassign lost --to 1 --execute --no-wait");
    await page.goto(`${nodes.url}/topics/lost/partitions`);
    dialog = await open(page, "Elect leaders");
    await dialog.getByLabel("Election type").selectOption("unclean");
    await expect(dialog).toContainText("can permanently lose acknowledged records");
    await expect(rows(dialog, "elections")).toHaveText([/lost-0\s*none\s*Broker 1/]);
    await expect(submitOf(dialog)).toBeDisabled();
    await inspect(page, "elect-unclean");
    expect(await submit(dialog, "lost")).toBe("headwater partition elect --partition 0 --unclean --execute lost");
    await awaitFacts(nodes, "lost", (it) => it.leader, [1]);
  } finally {
    await nodes.stop();
  }
});

test("a connector shows its progress and offsets, and starts over after a reset", async ({ page, demo }) => {
  const name = "rewound";
  const config = { name, "connector.class": "headwater.GeneratorConnector", iterations: "3", "kafka.topic": name };
  await demo.shell(`headwater connector create - <<'EOF'\n${JSON.stringify(config)}\nEOF`);
  await page.goto(`${demo.url}/connectors/${name}`);
  await expect(figure(page, "Records since start")).toHaveText("3");
  let dialog = await open(page, "Reset offsets");
  await dialog.getByLabel("Type the name").fill(name);
  await expect(dialog).toContainText("Stop the connector first");
  await expect(submitOf(dialog)).toBeDisabled();
  await dialog.getByRole("button", { name: "Cancel" }).click();

  await submit(await open(page, "Stop"));
  await expect(figure(page, "State")).toHaveText("Stopped");
  await expect(rows(page, "offsets")).toHaveCount(1);
  await inspect(page, "connector-offsets");
  dialog = await open(page, "Reset offsets");
  const line = await submit(dialog, name);
  await expect(page.getByText("has not committed any offsets")).toBeVisible();
  await demo.shell(line);
  await submit(await open(page, "Resume"));
  await page.goto(`${demo.url}/topics/${name}/partitions`);
  await expect(figure(page, "Records")).toHaveText("6");
  await demo.shell(`headwater connector delete ${name}`);
});

test("a connector's page shows a snapshot, a slot and a retrying task", async ({ page, demo }) => {
  const snapshot = { table: "public.<b>orders</b>", tables_done: 1, tables: 4, rows: 500, rows_estimate: 2000 };
  const details = { restarting: true, last_error: "connection refused", last_error_time_ms: 0, facts: { records: 500, slot_bytes: 3 << 20, snapshot, warning: "the slot is large" } };
  const part = { state: "RUNNING", worker_id: "w", trace: null, details };
  const json = { kind: "source", connector: { ...part, id: null }, tasks: [{ ...part, id: 0 }], topics: [], group: null, config: {} };
  await page.route("**/api/connectors.describe", (route) => route.fulfill({ json }));
  await page.goto(`${demo.url}/connectors/orders-generator`);
  await expect(figure(page, "State")).toHaveText("Retrying");
  await expect(figure(page, "WAL retained by slot")).toHaveText("3.0 MiB");
  await expect(page.getByText("Copied 1 of 4 tables")).toContainText("500 rows of about 2,000. Now reading public.<b>orders</b>.");
  await expect(page.getByText("the slot is large")).toBeVisible();
  await inspect(page, "connector-snapshot");
});

test("the form of the PostgreSQL source shows the port and the password at once", async ({ page, demo }) => {
  await page.goto(`${demo.url}/connectors`);
  const dialog = await open(page, "Create connector");
  await dialog.getByLabel("Plugin").selectOption("io.debezium.connector.postgresql.PostgresConnector");
  for (const name of ["hostname", "port", "user", "password", "dbname"]) await expect(dialog.getByLabel(`database.${name}`, { exact: true })).toBeVisible();
  await expect(dialog.getByLabel("slot.name", { exact: true })).toBeHidden();
});

test("five nodes in a row fit the map, and a failed connector is red", async ({ page, demo }) => {
  const kinds = ["source", "topic", "query", "topic", "sink"];
  const lag = { records: null, out_of_range: 0 };
  const nodes = kinds.map((kind, at) => ({ kind, name: `node-${at}`, state: at === 0 ? "FAILED" : at === 4 ? "RUNNING" : null, rate: 1, lag, table: null }));
  const edges = [0, 1, 2, 3].map((from) => ({ from, to: from + 1, is_active: false }));
  await page.route("**/api/flow", (route) => route.fulfill({ json: { nodes, edges, is_cut: false, gaps: [] } }));
  await page.setViewportSize({ width: 1360, height: 800 });
  await page.goto(`${demo.url}/flow`);
  await expect(page.locator(".node")).toHaveCount(5);
  expect(await page.locator(".graph").evaluate((it) => it.scrollWidth - it.clientWidth)).toBe(0);
  const red = await page.locator(".node .bad").evaluate((it) => getComputedStyle(it).color);
  await expect(page.locator(".node.source")).toHaveCSS("border-left-color", red);
  await expect(page.locator(".node.sink")).not.toHaveCSS("border-left-color", red);
});

test("the operations need permissions, and a read-only console has none", async ({ page, secured, readOnly }) => {
  await createTopic(secured, "operated");
  await secured.shell("seq 3 | headwater produce operated; headwater acl add User:reader read topic operated");
  await logIn(page, secured, "reader", "/topics/operated/partitions");
  await expectDenied(page, "Empty topic", "DELETE permission on the topic operated");
  for (const label of ["Reassign partitions", "Elect leaders"]) await expectDenied(page, label, "ALTER permission on the cluster");
  await inspect(page, "topic-denied");
  await page.getByRole("button", { name: "Empty topic" }).press("Enter");
  await expect(page.locator(".announcement")).toContainText("You need the DELETE permission");
  await expect(page.locator("dialog")).toHaveCount(0);
  const data = { topic: "operated", partitions: [], to: "balance", is_unclean: false };
  for (const url of [secured.url, readOnly.url]) {
    for (const name of ["topics.empty", "reassign.start", "leaders.elect"]) expect((await page.request.post(`${url}/api/${name}`, { data })).status(), name).toBe(403);
  }
  await awaitFacts(secured, "operated", (it) => it.offsets.earliest, [0]);

  await secured.shell("headwater acl add User:reader delete topic operated");
  await expect(page.getByRole("button", { name: "Empty topic" })).toBeEnabled();
  await secured.shell("headwater acl remove User:reader read,delete topic operated");

  await page.goto(`${readOnly.url}/topics/orders/partitions`);
  await expect(page.getByRole("table")).toBeVisible();
  await expect(page.getByRole("button", { name: /^(Empty|Reassign|Elect)/ })).toHaveCount(0);
});
