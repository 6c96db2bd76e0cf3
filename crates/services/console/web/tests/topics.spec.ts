// The list of topics, a topic's tabs, and each change: with permissions, without, and in a console that is read-only.
import type { Locator, Page } from "@playwright/test";
import type { TopicList } from "../src/types";
import { commandOf, createTopic, expect, expectDenied, inspect, logIn, open, searchList, test } from "./fixtures";
import { type Platform, startConsole, startDemo } from "./platform";

const row = (page: Page, text: string): Locator => page.getByRole("row").filter({ has: page.getByText(text, { exact: true }) });
const figure = (page: Page, name: string): Locator => page.locator(".figures > div").filter({ hasText: name }).locator("dd");
const submit = (dialog: Locator): Promise<void> => dialog.locator("[type=submit]").click();

/** The number of a topic's partitions and its own settings, by the command line. */
async function facts(platform: Platform, name: string): Promise<[number, unknown] | undefined> {
  if (!(await platform.shell("headwater topic list")).split(/\s+/).includes(name)) return undefined;
  const { topics } = JSON.parse(await platform.shell(`headwater topic describe ${name} -o json`)) as { topics: { partitions: unknown[]; configs: unknown }[] };
  return topics[0] && [topics[0].partitions.length, topics[0].configs];
}

/** A topic may go between the two commands of `facts`, so a failure counts as a reason to look again. */
const awaitFacts = (platform: Platform, name: string, wanted: unknown): Promise<void> =>
  expect(async () => expect(await facts(platform, name)).toEqual(wanted)).toPass({ timeout: 60_000 });

test("the first list of a console has the topics before their numbers @kafka", async ({ page, demo }) => {
  await createTopic(demo, "outlined");
  await demo.shell("seq 7 | headwater produce outlined");
  // On a loaded machine the first answer may be a timeout, and each console has only one first answer.
  await expect(async () => {
    const own = await startConsole(demo.parts);
    try {
      const first = page.waitForResponse(/topics\.list/);
      await page.goto(`${own.url}/topics?topics.search=outlined`);
      const { topics, is_outline } = (await (await first).json()) as TopicList;
      expect([is_outline, topics.find((it) => it.name === "outlined")?.records]).toEqual([true, null]);
      await expect(row(page, "outlined").getByRole("cell").nth(2)).toHaveText("7");
    } finally {
      await own.stop();
    }
  }).toPass();
});

test("the list and the tabs show a topic's numbers @kafka", async ({ page, demo }) => {
  await demo.shell(`headwater topic create topics-seen _topics-hidden -p 3 -c retention.ms=7200000 -c max.message.bytes=2000000
    seq 1200 | headwater produce topics-seen -p 1
    headwater group reset-offsets '<b>topics/reader</b>' --topic topics-seen:1 --to-offset 200 --execute`);
  await page.goto(`${demo.url}/topics`);
  await expect(page.getByRole("table")).toBeVisible();
  await inspect(page, "topics");
  await searchList(page, "topics", "topics-");
  await expect(row(page, "topics-seen").getByRole("cell")).toHaveText(["topics-seen", "healthy", "1,200", /KiB/, /\/s/, "3", "1"]);
  await expect(row(page, "_topics-hidden")).toHaveCount(0);
  await page.getByLabel("Show internal topics").check();
  await page.reload();
  await expect(row(page, "_topics-hidden")).toBeVisible();

  await page.getByRole("link", { name: "topics-seen" }).click();
  await page.getByRole("link", { name: "Consumers" }).click();
  await expect(row(page, "<b>topics/reader</b>").getByRole("cell")).toHaveText([/reader/, "Empty", "classic", "0", /./, "1,000"]);
  await inspect(page, "topic-readers");

  await page.getByRole("link", { name: "Settings" }).click();
  await expect(row(page, "retention.ms")).toContainText("7200000 (2 h)");
  await row(page, "retention.ms").locator("summary").click();
  await expect(row(page, "retention.ms").locator("details p")).toBeVisible();
  await expect(row(page, "max.message.bytes")).toContainText(/2000000.*topic.*1048588/);
  await expect(row(page, "retention.ms").getByRole("button", { name: "Reset" })).toBeInViewport({ ratio: 1 });
  await inspect(page, "topic-settings");

  await page.getByRole("link", { name: "Partitions" }).click();
  await expect(page.getByRole("row").nth(2).getByRole("cell")).toHaveText(["1", /Broker/, /\d/, "0", "1,200", "1,200", /KiB/, /\/s/]);
  await expect(page.getByRole("img", { name: /Records written/ })).toBeVisible();
  // A sample that fails on a loaded machine loses a burst, so the test writes until the plot has one.
  await expect(async () => {
    await demo.shell("seq 5000 | headwater produce topics-seen");
    await expect(page.getByRole("img", { name: /Records written: between \S+ and [1-9]/ })).toBeVisible({ timeout: 5000 });
  }).toPass();
  await inspect(page, "topic-partitions");
});

test("each change of a topic does the same as the command that it shows @kafka", async ({ page, demo }) => {
  const [name, lines] = ["topics-made", [] as string[]];
  const states = [
    [2, { "retention.ms": "86400000", "segment.ms": "600000" }],
    [5, { "retention.ms": "86400000", "segment.ms": "600000" }],
    [5, { "retention.ms": "-1", "segment.ms": "600000" }],
    [5, { "retention.ms": "-1" }],
    undefined,
  ];
  const done = async (dialog: Locator): Promise<void> => {
    lines.push(await commandOf(dialog));
    await submit(dialog);
    await expect(dialog).toBeHidden();
    await awaitFacts(demo, name, states[lines.length - 1]);
  };
  await page.goto(`${demo.url}/topics`);
  let dialog = await open(page, "Create topic");
  await dialog.getByLabel("Name").fill("<b>");
  await expect(dialog).toContainText("A name has at most");
  await dialog.getByLabel("Name").fill(name);
  await dialog.getByLabel("Partitions").fill("2");
  await dialog.getByLabel("Retention").selectOption("1 day");
  await dialog.getByLabel("More settings").fill("segment.ms=soon");
  await submit(dialog);
  await expect(dialog.getByRole("alert")).toContainText("segment.ms");
  await inspect(page, "topic-create");
  await dialog.getByLabel("More settings").fill("segment.ms = 600000");
  await done(dialog);

  dialog = await open(page, "Add partitions");
  await dialog.getByLabel("Total partitions").fill("5");
  await done(dialog);
  await expect(figure(page, "Partitions")).toHaveText("5");

  await page.getByRole("link", { name: "Settings" }).click();
  dialog = await open(row(page, "retention.ms"), "Change");
  await dialog.getByLabel("Value").fill("-1");
  await done(dialog);
  await expect(row(page, "retention.ms")).toContainText("no limit");
  await done(await open(row(page, "segment.ms"), "Reset"));

  dialog = await open(page, "Delete topic");
  await expect(dialog.getByRole("button", { name: "Delete" })).toBeDisabled();
  await dialog.getByLabel("Type the name").fill(name);
  await done(dialog);
  await expect(page).toHaveURL(`${demo.url}/topics`);
  await page.goto(`${demo.url}/topics/${name}`);
  await expect(page.getByRole("alert")).toContainText(name);

  for (const [index, line] of lines.entries()) {
    await demo.shell(line);
    await awaitFacts(demo, name, states[index]);
  }
});

test("a form does not overwrite a newer value of its setting @kafka", async ({ page, demo }) => {
  const name = "topics-contested";
  await createTopic(demo, name, "-p 1 -c retention.ms=1000000");
  await page.goto(`${demo.url}/topics/${name}/settings`);
  for (const [label, newer] of [["Change", "2000000"], ["Reset", "3000000"]] as const) {
    const dialog = await open(row(page, "retention.ms"), label);
    await demo.shell(`headwater config alter --topic ${name} --set retention.ms=${newer}`);
    await expect(page.locator("td > .setting-value", { hasText: newer })).toHaveCount(1);
    await submit(dialog);
    await expect(dialog.getByRole("alert")).toContainText("Someone else changed retention.ms");
    await dialog.getByRole("button", { name: "Cancel" }).click();
    expect(await facts(demo, name)).toEqual([1, { "retention.ms": newer }]);
  }
});

test("the brokers' own topics cannot be deleted @kafka", async ({ page, demo }) => {
  await createTopic(demo, "topics-any");
  await demo.shell("headwater group reset-offsets topics-any --topic topics-any --to-latest --execute");
  await page.goto(`${demo.url}/topics/__consumer_offsets/readers`);
  const dialog = await open(page, "Delete topic");
  await dialog.getByLabel("Type the name").fill("__consumer_offsets");
  await submit(dialog);
  await expect(dialog.getByRole("alert")).toContainText("their own state");
  expect(await demo.shell("headwater group list")).toContain("topics-any");
});

test("a change that fails after its dialog has closed is announced", async ({ page, demo }) => {
  let release = (): void => {};
  const held = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/api/topics.create", (route) => held.then(() => route.continue()));
  // An announcement goes after some seconds, so the test records it.
  await page.addInitScript(() => addEventListener("announce", (event) => (document.documentElement.dataset.said = (event as CustomEvent<string>).detail)));
  await page.goto(`${demo.url}/topics`);
  const dialog = await open(page, "Create topic");
  await dialog.getByLabel("Name").fill("topics-late");
  await dialog.getByLabel("More settings").fill("segment.ms=soon");
  await submit(dialog);
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await expect(page.locator("dialog")).toHaveCount(0);
  release();
  await expect(page.locator("html")).toHaveAttribute("data-said", /“Create” failed: .*segment\.ms/);
});

test("ACLs decide which topics a user sees and changes", async ({ page, secured }) => {
  await secured.shell(`headwater topic create topics-guarded -c segment.ms=600000
    headwater acl add User:reader describe,describe-configs topic topics-guarded
    headwater acl add User:reader alter,alter-configs,delete topic topics-guarded --deny`);
  await logIn(page, secured, "reader", "/topics/topics-guarded/settings");
  const on = (operation: string): string => `${operation} permission on the topic topics-guarded`;
  await expectDenied(row(page, "retention.ms"), "Change", on("ALTER_CONFIGS"));
  await expectDenied(row(page, "segment.ms"), "Reset", on("ALTER_CONFIGS"));
  await expectDenied(page, "Add partitions", on("ALTER"));
  await expectDenied(page, "Delete topic", on("DELETE"));
  const changes = {
    "settings.alter": { owner: { topic: "topics-guarded" }, name: "segment.ms", was: "600000", value: null },
    "topics.grow": { name: "topics-guarded", total: 2 },
    "topics.delete": { name: "topics-guarded" },
  };
  for (const [name, data] of Object.entries(changes)) expect((await page.request.post(`${secured.url}/api/${name}`, { data })).status(), name).toBe(403);

  await logIn(page, secured, "nobody", "/topics/topics-guarded");
  await expect(page.getByRole("alert")).toContainText(/authoriz/i);
  await page.goto(`${secured.url}/topics`);
  await expect(page.getByText("No topics", { exact: true })).toBeVisible();
  const dialog = await open(page, "Create topic");
  await dialog.getByLabel("Name").fill("topics-refused");
  await submit(dialog);
  await expect(dialog.getByRole("alert")).toContainText(/authoriz/i);
  expect(await facts(secured, "topics-guarded")).toEqual([1, { "segment.ms": "600000" }]);
  expect(await facts(secured, "topics-refused")).toBeUndefined();
});

test("a console that is read-only offers no change of a topic", async ({ page, demo, readOnly }) => {
  await demo.shell("headwater topic create topics-fixed -c segment.ms=600000");
  const buttons = page.getByRole("button", { name: /^(Create topic|Add partitions|Delete topic|Change|Reset)$/ });
  for (const path of ["/topics", "/topics/topics-fixed/settings"]) {
    await page.goto(readOnly.url + path);
    await expect(page.getByRole("table")).toBeVisible();
    await expect(buttons).toHaveCount(0);
  }
});

test("the list tells of a cluster that has stopped", async ({ page }) => {
  const cluster = await startDemo();
  const alone = await startConsole(cluster.parts);
  try {
    await page.goto(`${alone.url}/topics`);
    await expect(page.getByRole("table")).toBeVisible();
    await cluster.stop();
    await expect(page.getByRole("alert")).toContainText(cluster.parts.broker ?? "no broker");
  } finally {
    await Promise.all([alone.stop(), cluster.stop()]);
  }
});
