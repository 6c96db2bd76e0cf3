// Users, ACLs and quotas.
import type { Locator, Page } from "@playwright/test";
import { commandOf, expect, inspect, logIn, open, searchList, test } from "./fixtures";
import { firstFreePort } from "./ports";
import { start } from "./platform";

const rows = (page: Page, text: string): Locator => page.locator("tbody tr").filter({ hasText: text });

async function submit(dialog: Locator, label: string, confirm?: string): Promise<void> {
  if (confirm) await dialog.getByLabel("Type the name").fill(confirm);
  await dialog.getByRole("button", { name: label, exact: true }).click();
  await expect(dialog).toHaveCount(0);
}

async function typePassword(dialog: Locator, password: string): Promise<void> {
  await dialog.getByLabel("Password", { exact: true }).fill(password);
  await dialog.getByLabel("Repeat the password").fill(password);
}

test("a user is created and deleted, and the command has no password @kafka", async ({ page, demo }) => {
  const name = "<i>ann</i> o'b";
  await page.goto(`${demo.url}/security`);
  await searchList(page, "users", name);
  let dialog = await open(page, "Create user");
  await dialog.getByLabel("Name").fill(`User:${name}`);
  await typePassword(dialog, "first-secret");
  await dialog.getByRole("button", { name: "Create" }).click();
  await expect(dialog.getByRole("alert")).toContainText("is no part of a user's name");
  await dialog.getByLabel("Name").fill(name);
  const set = await commandOf(dialog);
  expect(set).not.toContain("first-secret");
  await submit(dialog, "Create");
  await expect(rows(page, name)).toContainText(/SCRAM-SHA-256.*SCRAM-SHA-512/);
  await inspect(page, "users");

  dialog = await open(rows(page, name), "Delete");
  const remove = await commandOf(dialog);
  await submit(dialog, "Delete", name);
  await expect.poll(() => demo.shell("headwater user list")).not.toContain(name);
  await demo.shell(`echo second-secret | ${set}`);
  await expect.poll(() => demo.shell("headwater user list")).toContain(name);
  expect(await demo.shell(remove)).toContain("deleted");
});

test("a new password takes the place of the old one", async ({ page }) => {
  const port = await firstFreePort(1);
  const settings = [`listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:${port}`, "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512", "metrics.listener=127.0.0.1:0", "log.dirs=data"];
  const platform = await start(() => [...settings.flatMap((it) => ["--set", it]), ...["registry", "connect", "sql", "rest"].flatMap((it) => ["--without", it]), "--console-listen", "0"]);
  try {
    const logInWith = (mechanism: string, password: string): Promise<string> =>
      platform.shell(`headwater topic list -b 127.0.0.1:${port} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=${mechanism} -X sasl.username=bea -X sasl.password=${password}`);
    await platform.shell("echo old-secret | headwater user set bea --password-file -");
    await page.goto(`${platform.url}/security`);
    const dialog = await open(rows(page, "bea"), "Set password");
    await typePassword(dialog, "new-secret");
    await submit(dialog, "Set password");
    for (const mechanism of ["SCRAM-SHA-256", "SCRAM-SHA-512"]) {
      await expect(() => logInWith(mechanism, "new-secret")).toPass();
      await expect(logInWith(mechanism, "old-secret")).rejects.toThrow(/login|authentication/i);
    }
  } finally {
    await platform.stop();
  }
});

test("presets add ACLs, and a removal takes exactly one", async ({ page, secured }) => {
  const principal = "User:<b>shop</b>";
  const list = async (): Promise<string[]> =>
    (await secured.shell("headwater acl list")).split("\n").filter((it) => it.includes(principal)).map((it) => it.replace(principal, "").trim().replace(/ +/g, " "));
  await logIn(page, secured, "admin", "/security/acls");
  await searchList(page, "ACLs", principal);
  let dialog = await open(page, "Add ACLs");
  await dialog.getByLabel("Principal").fill(principal);
  await dialog.getByLabel("Preset").selectOption("consumer");
  await dialog.getByLabel("Topic", { exact: true }).fill("shop*");
  await dialog.getByLabel("Group", { exact: true }).fill("shop/");
  await dialog.getByRole("button", { name: "Add", exact: true }).click();
  await expect(dialog.getByRole("alert")).toContainText("would match no topic");
  expect(await list()).toEqual([]);
  await dialog.getByLabel("Topic", { exact: true }).fill("shop.");
  await dialog.getByLabel("as a prefix").check();
  const consumer = await commandOf(dialog);
  await inspect(page, "acls-add");
  await submit(dialog, "Add");
  const added = ["allow * read topic prefixed shop.", "allow * describe topic prefixed shop.", "allow * read group prefixed shop/"];
  await expect.poll(list).toEqual(added);

  // This one differs from the first only in its permission, its pattern and its host.
  dialog = await open(page, "Add ACLs");
  await dialog.getByLabel("Principal").fill("<b>shop</b>");
  await dialog.getByLabel("Preset").selectOption("custom");
  await dialog.getByLabel("read", { exact: true }).check();
  await dialog.getByLabel("Deny instead").check();
  await dialog.getByLabel("Topic", { exact: true }).fill("shop.");
  await dialog.getByLabel("Only from").fill("::1");
  await submit(dialog, "Add");
  await expect(rows(page, principal)).toHaveCount(4);
  await inspect(page, "acls");
  await submit(await open(rows(page, principal).filter({ hasText: "allowreadtopic" }), "Remove"), "Remove", principal);
  await expect.poll(async () => (await list()).sort()).toEqual([...added.slice(1), "deny 0:0:0:0:0:0:0:1 read topic literal shop."].sort());

  await secured.shell(await commandOf(await open(rows(page, principal).filter({ hasText: "deny" }), "Remove")));
  await secured.shell(consumer);
  await expect.poll(list).toEqual(added);
});

test("a cluster without an authorizer says how to turn one on @kafka", async ({ page, demo }) => {
  await page.goto(`${demo.url}/security/acls`);
  await expect(page.getByText("authorizer.class.name=")).toBeVisible();
  await inspect(page, "acls-off");
});

test("a quota is set, changed and removed @kafka", async ({ page, demo }) => {
  const lines = async (): Promise<string[]> => (await demo.shell("headwater quota list")).trim().replace(/ +/g, " ").split("\n");
  const others = await lines();
  // The list without its heading and the quotas of other tests.
  const list = async (): Promise<string> => (await lines()).slice(1).filter((it) => !others.includes(it)).join("\n");
  const clients = "user=<u>batch</u>, client-id=<default>";
  await page.goto(`${demo.url}/security/quotas`);
  await searchList(page, "quotas", clients);
  let dialog = await open(page, "Set a quota");
  await dialog.getByLabel("Applies to").selectOption("user client-id");
  await dialog.getByLabel("User", { exact: true }).fill("<u>batch</u>");
  await dialog.getByLabel("Produce").fill("much");
  await expect(dialog.getByRole("button", { name: "Set" })).toBeDisabled();
  await dialog.getByLabel("Produce").fill("1.5MiB");
  await dialog.getByLabel("Request time").fill("50");
  const set = await commandOf(dialog);
  await inspect(page, "quotas-set");
  await submit(dialog, "Set");
  await expect(rows(page, clients)).toContainText(/1.5 MiB\/s.*50%/);
  await expect.poll(list).toMatch(/producer_byte_rate +1572864/);
  const first = await list();
  await inspect(page, "quotas");

  dialog = await open(rows(page, clients), "Change");
  await dialog.getByLabel("Produce").fill("");
  await dialog.getByLabel("Consume").fill("2000");
  await submit(dialog, "Set");
  await expect.poll(list).toMatch(/^.*consumer_byte_rate 2000\n.*request_percentage 50$/);
  await expect(rows(page, clients)).toContainText("2.0 KiB/s");
  await submit(await open(rows(page, clients), "Remove"), "Remove", "<u>batch</u>");
  await expect.poll(list).not.toContain("batch");
  await demo.shell(set);
  await expect.poll(list).toBe(first);
});

test("a form does not overwrite a newer quota @kafka", async ({ page, demo }) => {
  await demo.shell("headwater quota set --user contested request_percentage=10");
  await page.goto(`${demo.url}/security/quotas`);
  await searchList(page, "quotas", "user=contested");
  const dialog = await open(rows(page, "user=contested"), "Change");
  await demo.shell("headwater quota set --user contested request_percentage=20");
  await expect(rows(page, "user=contested")).toContainText("20%");
  await dialog.getByLabel("Request time").fill("30");
  await dialog.getByRole("button", { name: "Set" }).click();
  await expect(dialog.getByRole("alert")).toContainText("Someone else changed request_percentage");
  expect(await demo.shell("headwater quota list")).toMatch(/contested.*request_percentage +20/);
  await demo.shell("headwater quota set --user contested request_percentage=none");
  await expect.poll(() => demo.shell("headwater quota list")).not.toContain("contested");
});

const CHANGES = {
  "users.set": { name: "intruder", password: "secret" },
  "users.delete": { name: "kept" },
  "acls.add": [{ principal: "User:intruder", host: "*", operation: "all", kind: "topic", name: "*", is_prefix: false, denies: false }],
  "acls.remove": { principal: "User:kept", host: "*", operation: "read", kind: "topic", name: "kept", is_prefix: false, denies: false },
  "quotas.set": { quota: { entity: { user: "intruder" }, limits: { producer_byte_rate: 1 } }, was: {} },
};

test("the rules are shown with the topics that violate them", async ({ page, secured }) => {
  await secured.shell("headwater topic create ruled.wide --partitions 3; headwater rule set 'ruled.*' partitions=..2");
  await logIn(page, secured, "admin", "/security/rules");
  await expect(page.getByRole("row", { name: "ruled.* partitions ..2 dynamic" })).toBeVisible();
  await expect(page.getByRole("row", { name: "ruled.wide 3 ruled.*:partitions=..2" })).toBeVisible();
});

test("a user without permissions is refused, and nothing changes", async ({ page, secured }) => {
  await secured.shell("headwater user set kept --generate; headwater acl add User:kept read topic kept");
  const state = (): Promise<string> => secured.shell("headwater user list; headwater acl list; headwater quota list");
  await expect.poll(state).toMatch(/kept[^]*User:kept/);
  const before = await state();
  await logIn(page, secured, "nobody", "/security");
  for (const tab of ["Users", "ACLs", "Quotas", "Topic rules"]) {
    await page.getByRole("link", { name: tab, exact: true }).click();
    await expect(page.getByRole("alert")).toContainText("AUTHORIZATION_FAILED");
  }
  for (const [name, data] of Object.entries(CHANGES)) {
    expect((await page.request.post(`${secured.url}/api/${name}`, { data })).status(), name).toBe(403);
  }
  expect(await state()).toBe(before);
});

test("a read-only console has no buttons, and refuses the changes", async ({ page, demo, readOnly }) => {
  await demo.shell("headwater user set unchangeable --generate; headwater quota set --user unchangeable request_percentage=10");
  for (const [path, list] of [["", "users"], ["/quotas", "quotas"]] as const) {
    await page.goto(`${readOnly.url}/security${path}`);
    await searchList(page, list, "unchangeable");
    await expect(rows(page, "unchangeable")).toBeVisible();
    await expect(page.getByRole("button", { name: /^(Create user|Set a quota|Set password|Delete|Change|Remove)$/ })).toHaveCount(0);
  }
  for (const [name, data] of Object.entries(CHANGES)) {
    expect(await (await page.request.post(`${readOnly.url}/api/${name}`, { data })).text(), name).toContain("read-only");
  }
});
