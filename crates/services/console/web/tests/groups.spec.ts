// The list of groups, a group's tabs, and each change: with permissions, without, and in a console that is read-only.
import type { Locator, Page } from "@playwright/test";
import { quote } from "../src/format";
import { commandOf, createTopic, expect, expectDenied, inspect, logIn, open, searchList, test } from "./fixtures";
import type { Platform } from "./platform";

const submit = (dialog: Locator): Promise<void> => dialog.locator("[type=submit]").click();
const column = (within: Page | Locator, number: number): Locator => within.locator(`tbody td:nth-child(${number})`);

const rewind = (platform: Platform, group: string, topic: string): Promise<string> =>
  platform.shell(`headwater group reset-offsets ${quote(group)} --topic ${topic} --to-offset 4 --execute`);

/** Makes a topic with 10 records in each of two partitions, and a group at offset 4 of both. Record N is from day N + 1 of 2020. */
async function prepare(platform: Platform, group: string, topic: string): Promise<void> {
  const record = (at: number): string => JSON.stringify({ value: "v", partition: at % 2, timestamp: Date.UTC(2020, 0, 1 + (at >> 1)) });
  const records = Array.from({ length: 20 }, (_, at) => quote(record(at))).join(" ");
  await createTopic(platform, topic, "-p 2 -c retention.ms=-1");
  await platform.shell(`printf '%s\\n' ${records} | headwater produce ${topic} --json-lines`);
  await rewind(platform, group, topic);
}

async function offsets(platform: Platform, group: string): Promise<number[] | undefined> {
  const { groups } = JSON.parse(await platform.shell(`headwater group describe ${quote(group)} -o json`)) as { groups: { partitions: { committed: number }[] }[] };
  return groups[0]?.partitions.map((it) => it.committed);
}

test("a group shows its lag, and its members while they run @kafka", async ({ page, demo }) => {
  const name = "groups/<img src=x onerror=alert(1)>";
  await prepare(demo, name, "groups-seen");
  await page.goto(`${demo.url}/groups`);
  await expect(page.getByRole("table")).toBeVisible();
  await inspect(page, "groups");
  await searchList(page, "groups", "groups-seen");
  await expect(page.getByRole("cell")).toHaveText([name, "Empty", "12", /./, "0", "classic", "groups-seen"]);
  await page.getByRole("link", { name }).click();
  await expect(column(page, 7)).toHaveText(["6", "6"]);
  await expect(page.getByRole("img", { name: /Lag over time: between \d+ and 12/ })).toBeVisible();

  // The consumer ends with the thirteenth record.
  const consumer = demo.shell(`timeout 200 headwater consume groups-seen --group ${quote(name)} --count 13`);
  try {
    await expect(column(page, 7)).toHaveText(["0", "0"]);
    await expect(page.getByRole("img", { name: /Lag over time: between 0 and 12/ })).toBeVisible();
    await inspect(page, "group");
    await page.getByRole("link", { name: "Members" }).click();
    await expect(column(page, 4)).toHaveText("groups-seen 0, 1");
    await inspect(page, "group-members");
    const dialog = await open(page, "Reset offsets");
    await expect(column(dialog, 4)).toHaveText(["0", "0"]);
    await expect(dialog).toContainText("Stop its consumers first");
    await expect(dialog.getByRole("button", { name: "Reset" })).toBeDisabled();
  } finally {
    await demo.shell("echo last | headwater produce groups-seen");
    await consumer;
  }
});

test.describe(() => {
  test.use({ timezoneId: "Asia/Tokyo" });

  test("a reset does what its preview and its command say @kafka", async ({ page, demo }) => {
    const name = "groups 'reset'";
    await prepare(demo, name, "groups-reset");
    await page.goto(`${demo.url}/groups/${encodeURIComponent(name)}`);
    const cases: [string, Record<string, string>, string[], number[]][] = [
      ["Earliest", {}, ["0", "0"], [0, 0]],
      ["Latest", {}, ["10", "10"], [10, 10]],
      ["Timestamp", { Time: "2020-01-03T08:00" }, ["2", "2"], [2, 2]],
      ["Specific offset", { Offset: "9223372036854775807", Partitions: "0" }, ["10"], [10, 4]],
      ["Shift by", { Records: "-3", Partitions: "1" }, ["1"], [4, 1]],
    ];
    for (const [way, fields, preview, after] of cases) {
      const dialog = await open(page, "Reset offsets");
      await dialog.getByLabel("Reset to").selectOption(way);
      if (fields.Partitions) await dialog.getByLabel("Topic", { exact: true }).selectOption("groups-reset");
      for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text);
      await expect(column(dialog, 4)).toHaveText(preview);
      if (fields.Records) await inspect(page, "group-reset");
      expect(await offsets(demo, name)).toEqual([4, 4]);
      const line = await commandOf(dialog);
      await submit(dialog);
      await expect(dialog).toBeHidden();
      expect(await offsets(demo, name)).toEqual(after);
      await rewind(demo, name, "groups-reset");
      await demo.shell(line);
      expect(await offsets(demo, name)).toEqual(after);
      await rewind(demo, name, "groups-reset");
    }
  });
});

test("a group loses its offsets in one topic, and is then deleted @kafka", async ({ page, demo }) => {
  const name = "groups-deleted";
  await prepare(demo, name, "groups-first");
  await prepare(demo, name, "groups-second");
  await page.goto(`${demo.url}/groups/${name}/topics`);
  await expect(column(page, 5)).toHaveText(["12", "12"]);
  await inspect(page, "group-topics");
  let dialog = await open(page.getByRole("row", { name: "groups-first" }), "Delete offsets");
  await dialog.getByLabel("Type the name").fill("groups-first");
  const lines = [await commandOf(dialog)];
  await submit(dialog);
  await expect(column(page, 1)).toHaveText(["groups-second"]);
  expect(await offsets(demo, name)).toEqual([4, 4]);

  dialog = await open(page, "Delete group");
  await dialog.getByLabel("Type the name").fill(name);
  lines.push(await commandOf(dialog));
  await submit(dialog);
  await expect(page).toHaveURL(`${demo.url}/groups`);
  expect(await demo.shell("headwater group list")).not.toContain(name);
  await page.goto(`${demo.url}/groups/${name}`);
  await expect(page.getByRole("alert")).toContainText(name);

  for (const topic of ["groups-first", "groups-second"]) await rewind(demo, name, topic);
  expect(await demo.shell(`${lines.join(" >/dev/null; ")} >/dev/null; headwater group list`)).not.toContain(name);
});

test("ACLs decide which groups a user sees and changes", async ({ page, secured }) => {
  const name = "groups-guarded";
  await prepare(secured, name, name);
  await secured.shell(`for type in topic group; do headwater acl add User:reader describe $type ${name}; done
    headwater acl add User:reader read,delete group ${name} --deny`);
  await logIn(page, secured, "reader", `/groups/${name}/topics`);
  await expectDenied(page, "Reset offsets", `READ permission on the group ${name}`);
  for (const label of ["Delete offsets", "Delete group"]) await expectDenied(page, label, `DELETE permission on the group ${name}`);
  const data = { name, group: name, topic: name, to: "earliest" };
  for (const call of ["reset", "delete_offsets", "delete"]) expect((await page.request.post(`${secured.url}/api/groups.${call}`, { data })).status(), call).toBe(403);
  expect(await offsets(secured, name)).toEqual([4, 4]);

  await logIn(page, secured, "nobody", `/groups/${name}`);
  await expect(page.getByRole("alert")).toContainText(/authoriz/i);
  await page.goto(`${secured.url}/groups`);
  await expect(page.getByText("No groups", { exact: true })).toBeVisible();
});

test("a console that is read-only offers no change of a group", async ({ page, demo, readOnly }) => {
  await prepare(demo, "groups-fixed", "groups-fixed");
  await page.goto(`${readOnly.url}/groups/groups-fixed/topics`);
  await expect(column(page, 5)).toHaveText(["12"]);
  await expect(page.getByRole("button", { name: /^(Reset|Delete)/ })).toHaveCount(0);
});
