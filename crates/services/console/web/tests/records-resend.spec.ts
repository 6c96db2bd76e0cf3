// Resending selected records. The command line tells what the topics hold.
import { commandOf, createTopic, expect, inspect, logIn, open, test } from "./fixtures";
import type { Platform } from "./platform";
import { fill, post, query, read, rowsOf } from "./records";

const BEGAN = Date.now() - 600_000;

async function stored(platform: Platform, topic: string): Promise<Record<string, unknown>[]> {
  return (await platform.shell(`headwater consume ${topic} -e -o json`)).split("\n").filter(Boolean).map((it) => JSON.parse(it));
}

const input = (topic: string, offsets: number[], target: string, more = {}): object => ({
  ...{ topic, target, records: offsets.map((it) => [0, String(it)]) },
  ...{ is_committed_only: true, is_dead_letter: false, keeps_partition: true, keeps_timestamp: false, ...more },
});

test("selected records are copied byte for byte @kafka", async ({ page, demo, readOnly }) => {
  const odd = [
    { key: { hex: "ff00" }, value: { hex: "0000000009ff" }, headers: [["a", "1"], ["a", { hex: "fe" }], ["none", null]] },
    { key: "", value: null },
    { key: null, value: ' { "n" : 1.50 } ' },
  ].map((it) => ({ ...it, timestamp: BEGAN }));
  await fill(demo, "resend-from", [odd[0] ?? {}, ...Array.from({ length: 300 }, () => ({ value: "between" })), ...odd.slice(1)]);
  await createTopic(demo, "resend-to", "-p 1");
  await page.goto(`${demo.url}/topics/resend-from`);
  for (const offset of [302, 301]) await page.getByLabel(`Select record ${offset} of`).check();
  await page.getByLabel("Show").selectOption("oldest");
  await page.getByLabel("Select record 0 of").check();
  await inspect(page, "records-selection");
  const dialog = await open(page, "Resend");
  const submit = dialog.getByRole("button", { name: "Resend" });
  await dialog.getByLabel("Send to").selectOption("other");
  await expect(submit).toBeDisabled();
  await dialog.getByLabel("Target topic").fill("resend-absent");
  await expect(dialog.getByText("This topic does not exist.")).toBeVisible();
  await dialog.getByLabel("Target topic").fill("resend-to");
  await dialog.getByLabel("Keep the timestamps").check();
  await inspect(page, "records-resend");
  const command = await commandOf(dialog);
  await submit.click();
  await expect(dialog).toBeHidden();
  await expect(page.getByRole("button", { name: "Clear selection" })).toHaveCount(0);
  await demo.shell(command);
  expect(await stored(demo, "resend-to")).toMatchObject([...odd, ...odd]);

  for (const [wrong, message] of [
    [input("resend-from", [0, 999], "resend-to"), "no record at offset 999"],
    [input("resend-from", [], "resend-to"), "Select 1 to 500"],
    [input("resend-from", Array(501).fill(0), "resend-to"), "Select 1 to 500"],
    [input("resend-from", [0], "resend-absent"), "resend-absent"],
    [input("resend-from", [0], "resend-to", { is_dead_letter: true }), "original partition"],
  ] as const) {
    const answer = await post(demo, "records/resend", wrong);
    expect([answer.ok, await answer.text()]).toEqual([false, expect.stringContaining(message)]);
  }
  expect((await post(readOnly, "records/resend", input("resend-from", [0], "resend-to"))).status).toBe(403);
  expect(await stored(demo, "resend-to")).toHaveLength(6);
  expect(await demo.shell("headwater topic list")).not.toContain("resend-absent");
  await page.goto(`${readOnly.url}/topics/resend-from`);
  await expect(rowsOf(page)).toHaveCount(50);
  await expect(rowsOf(page).getByRole("checkbox")).toHaveCount(0);
});

test("dead letters return to their topics and partitions, and a second attempt repeats none @kafka", async ({ page, demo }) => {
  const letter = (topic: string, partition: number, more: string[][] = []): object => ({
    ...{ key: "k", value: `for ${topic}`, timestamp: BEGAN },
    headers: [["own", "kept"], ["__connect.errors.topic", topic], ["__connect.errors.partition", String(partition)], ...more],
  });
  await fill(demo, "resend-dlq", [letter("resend-a", 2), letter("resend-b", 0), letter("resend-a", 0, [["__connect.errors.omitted.value.bytes", "9"]]), letter("resend-a", 7)]);
  await createTopic(demo, "resend-a", "-p 3");
  await page.goto(`${demo.url}/topics/resend-dlq?from=oldest`);
  await page.getByLabel("Select all on this page").check();
  await page.getByRole("button", { name: "Clear selection" }).click();
  await expect(page.getByRole("checkbox", { checked: true })).toHaveCount(0);
  await page.getByLabel("Select all on this page").check();
  for (const offset of [2, 3]) await page.getByLabel(`Select record ${offset} of`).uncheck();
  const dialog = await open(page, "Resend");
  await expect(dialog).toContainText("Sends to resend-a, resend-b");
  await dialog.getByRole("button", { name: "Resend" }).click();
  await expect(dialog.getByRole("alert")).toContainText("Resent 1 record before this error");
  await inspect(page, "records-dead-letters");
  await createTopic(demo, "resend-b", "-p 1");
  await dialog.getByRole("button", { name: "Resend" }).click();
  await expect(dialog).toBeHidden();
  for (const [offset, message] of [[2, "lacks its value"], [3, "has no partition 7"]] as const) {
    expect(await (await post(demo, "records/resend", input("resend-dlq", [0, offset], "resend-a", { is_dead_letter: true }))).text()).toContain(message);
  }
  for (const [topic, partition] of [["resend-a", 2], ["resend-b", 0]] as const) {
    const records = await stored(demo, topic);
    expect(records).toMatchObject([{ partition, key: "k", value: `for ${topic}`, headers: [["own", "kept"]] }]);
    expect(records[0]?.timestamp).toBeGreaterThan(BEGAN);
  }
});

test("a selection does not move to a new topic of the same name @kafka", async ({ page, demo }) => {
  await fill(demo, "resend-again", [{ value: "old 0" }, { value: "old 1" }]);
  await createTopic(demo, "resend-copy", "-p 1");
  await page.goto(`${demo.url}/topics/resend-again?from=oldest`);
  await page.getByLabel("Select record 0 of").check();
  // A page that sees the topic missing drops its selection. A background tab does not see it.
  await page.route("**/api/topics.describe", (route) => route.abort());
  await expect(page.getByRole("alert")).toContainText("does not answer");
  await demo.shell("headwater topic delete resend-again");
  await expect(() => expect(read(demo, query("resend-again"))).rejects.toThrow("UNKNOWN_TOPIC")).toPass();
  await fill(demo, "resend-again", [{ value: "new 0" }, { value: "new 1" }]);
  await page.unroute("**/api/topics.describe");
  const dialog = page.getByRole("dialog");
  const resend = async (): Promise<void> => {
    await open(page, "Resend");
    await dialog.getByLabel("Send to").selectOption("other");
    await dialog.getByLabel("Target topic").fill("resend-copy");
    await dialog.getByRole("button", { name: "Resend" }).click();
  };
  await resend();
  await expect(dialog.getByRole("alert")).toContainText(/deleted and created again\s*Nothing was sent/);
  await dialog.getByRole("button", { name: "Cancel" }).click();

  await page.getByRole("button", { name: "Search" }).click();
  await expect(rowsOf(page)).toHaveText([/new 0/, /new 1/]);
  await expect(page.getByLabel("Select record 0 of")).not.toBeChecked();
  await page.getByLabel("Select record 1 of").check();
  await resend();
  await expect(dialog).toBeHidden();
  expect(await demo.shell("headwater consume resend-copy -e")).toBe("new 1\n");
});

test("resending needs READ on the source and WRITE on the target", async ({ page, secured }) => {
  await fill(secured, "resend-read", [{ value: "one" }]);
  await fill(secured, "resend-write", [{ value: "hidden" }]);
  await secured.shell("headwater acl add User:reader write topic resend-write; headwater acl add User:reader read topic resend-read");
  await expect.poll(() => secured.shell("headwater acl list")).toContain("resend-read");
  await logIn(page, secured, "reader", "/topics/resend-read");
  await page.getByLabel("Select all on this page").check();
  const dialog = await open(page, "Resend");
  await expect(dialog.getByText("You need the WRITE permission on the topic resend-read.")).toBeVisible();
  await expect(dialog.getByRole("button", { name: "Resend" })).toBeDisabled();
  for (const topic of ["resend-read", "resend-write"]) {
    expect((await page.request.post(`${secured.url}/api/records/resend`, { data: input(topic, [0], topic) })).status()).toBe(403);
  }
  await dialog.getByLabel("Send to").selectOption("other");
  await dialog.getByLabel("Target topic").fill("resend-write");
  await dialog.getByRole("button", { name: "Resend" }).click();
  await expect(dialog).toBeHidden();
  expect(await secured.shell("headwater consume resend-read -e; headwater consume resend-write -e")).toBe("one\nhidden\none\n");
});
