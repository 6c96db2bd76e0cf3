// The context on the pages: owners, retention, ACLs, time zones, the version and whole names.
import type { Locator, Page } from "@playwright/test";
import { createTopic, expect, inspect, logIn, open, searchList, test } from "./fixtures";
import { startDemo } from "./platform";

const figure = (page: Page, name: string): Locator => page.locator(".figures > div").filter({ has: page.getByText(name, { exact: true }) }).locator("dd");
const names = (page: Page): Locator => page.locator("tbody td:first-child");

test("the lists mark and hide the services' groups and topics, and a deletion names the loss", async ({ page, demo }) => {
  await createTopic(demo, "owned");
  await demo.shell("for group in owned-app connect-owned; do headwater group reset-offsets $group --topic owned --to-earliest --execute; done");
  await page.goto(`${demo.url}/groups`);
  await expect(names(page).filter({ hasText: "REVENUE_BY_PRODUCT" }).locator(".badge")).toHaveText("sql");
  await inspect(page, "groups-owned");
  await searchList(page, "groups", "owned");
  await expect(names(page)).toHaveText(["connectconnect-owned", "owned-app"]);
  await page.getByLabel("Show internal groups").uncheck();
  await page.reload();
  await expect(names(page)).toHaveText(["owned-app"]);

  await page.goto(`${demo.url}/groups/connect-owned`);
  await expect(await open(page, "Delete group")).toContainText("The sink connector would lose its offsets");

  await page.goto(`${demo.url}/topics?internal=1`);
  await searchList(page, "topics", "_schemas");
  await expect(names(page).locator(".badge")).toHaveText("registry");
  await page.getByRole("link", { name: "_schemas" }).click();
  await expect(figure(page, "Retention")).toHaveText("Compacted");
  const dialog = await open(page, "Delete topic");
  await dialog.getByLabel("Type the name").fill("_schemas");
  await expect(dialog).toContainText("The registry would lose all schemas");
  await expect(dialog.locator("[type=submit]")).toBeDisabled();
  await inspect(page, "topic-delete-owned");
});

test("a topic shows its retention, and the ACLs that apply to it", async ({ page, secured }) => {
  await secured.shell(`headwater topic create kept-long -c retention.ms=7200000 -c retention.bytes=1073741824
    headwater topic create kept-always -c retention.ms=-1
    headwater acl add User:exact read topic kept-long
    headwater acl add User:prefixed read topic kept- --prefix
    headwater acl add User:other read topic kept
    headwater acl add User:other read group kept-long`);
  await logIn(page, secured, "admin", "/topics/kept-always");
  await expect(figure(page, "Retention")).toHaveText("Forever");
  await page.goto(`${secured.url}/topics/kept-long/acls`);
  await expect(figure(page, "Retention")).toHaveText("2 h or 1.0 GiB per partition");
  await expect(names(page).filter({ hasText: /exact|prefixed|other/ })).toHaveText(["User:exact", "User:prefixed"]);
  await inspect(page, "topic-acls");
  await expect((await open(page, "Add ACLs")).getByLabel("Topic", { exact: true })).toHaveValue("kept-long");
});

test.describe(() => {
  test.use({ timezoneId: "Asia/Tokyo" });

  test("times name their zone, the frame names the version, and SQL names its start", async ({ page, demo }) => {
    await createTopic(demo, "zoned", "-p 1 -c retention.ms=-1");
    await demo.shell(`echo '{"value": "v", "timestamp": ${Date.UTC(2020, 0, 1)}}' | headwater produce zoned --json-lines`);
    await page.goto(`${demo.url}/topics/zoned`);
    await expect(page.getByRole("columnheader", { name: "Time (Asia/Tokyo)" })).toBeVisible();
    await expect(page.locator(".record-time")).toHaveText("2020-01-01 09:00:00.000");
    await page.getByRole("link", { name: "Offset 0 of partition 0" }).click();
    await expect(page.getByText("2020-01-01 09:00:00.000 Asia/Tokyo")).toBeVisible();

    const version = /\d+\.\d+\.\d+/.exec(await demo.shell("headwater --version"))?.[0];
    await page.goto(`${demo.url}/sql`);
    await expect(page.locator("aside")).toContainText(`Console ${version}`);
    await expect(page.getByText("New queries start at the oldest record")).toBeVisible();
    await inspect(page, "sql-start");
    await page.getByLabel("Read from").selectOption("latest");
    await expect(page.getByText("New queries read only new records")).toBeVisible();
  });
});

test("a figure keeps a long name on one line", async ({ page }) => {
  const platform = await startDemo("--set", "connect.iceberg.warehouse=tables");
  try {
    await createTopic(platform, "large_orders_by_region", "-c headwater.iceberg.mode=value_schema_id_prefix");
    await page.goto(`${platform.url}/topics/large_orders_by_region/iceberg`);
    await expect(figure(page, "Table")).toContainText("large_orders_by_region");
    const height = async (name: string): Promise<number | undefined> => (await figure(page, name).boundingBox())?.height;
    expect([await height("Table"), await height("Mode")]).toEqual([await height("Partitions"), await height("Partitions")]);
    await inspect(page, "topic-iceberg");
  } finally {
    await platform.stop();
  }
});
