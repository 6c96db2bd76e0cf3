// The pages of the schema registry, and the pages of services that are not configured.
import { allowReader, commandOf, expect, expectDenied, inspect, logIn, open, searchList, test } from "./fixtures";
import { startConsole } from "./platform";

const record = (...fields: string[]): string => `{"type":"record","name":"Parcel","fields":[${fields.join(",")}]}`;
const ID = '{"name":"id","type":"long","doc":"it\'s <img src=x onerror=alert(1)>","default":9007199254740993}';

test("a subject is registered, checked, compared, configured and deleted", async ({ page, demo }) => {
  const name = "a/<b>parcels</b>";
  const versions = async (): Promise<unknown> => (await fetch(`${demo.parts.registry}/subjects/${encodeURIComponent(name)}/versions`)).json();
  await page.goto(`${demo.url}/schemas`);
  let dialog = await open(page, "Register schema");
  await dialog.getByLabel("Subject").fill(name);
  await dialog.getByLabel("Schema", { exact: true }).fill(record(ID));
  await dialog.getByRole("button", { name: "Register" }).click();
  await expect(page.getByRole("heading", { name, exact: true })).toBeVisible();
  await expect(page.locator(".schema pre")).toContainText('"default": 9007199254740993');

  dialog = await open(page, "New version");
  await dialog.getByLabel("Schema", { exact: true }).fill(record(ID, '{"name":"weight","type":"int"}'));
  await dialog.getByRole("button", { name: "Register" }).click();
  await expect(dialog.getByRole("listitem").first()).toContainText("weight");
  await inspect(page, "schema-register");
  expect(await versions()).toEqual([1]);
  await dialog.getByLabel("Schema", { exact: true }).fill(record(ID, '{"name":"weight","type":"int","default":0}'));
  await dialog.getByRole("button", { name: "Check compatibility" }).click();
  await expect(dialog).toContainText("This schema is compatible");
  await demo.shell(await commandOf(dialog));
  expect(await versions()).toEqual([1, 2]);
  await dialog.getByRole("button", { name: "Register" }).click();

  await page.getByLabel("Compare with").selectOption("1");
  await expect(page.locator("ins").filter({ hasText: '"weight"' })).toBeVisible();
  await expect(page).toHaveURL(/compare=1/);
  await inspect(page, "schema-differences");

  dialog = await open(page, "Set compatibility");
  await dialog.getByLabel("Compatibility level").selectOption("FULL");
  await dialog.getByRole("button", { name: "Set", exact: true }).click();
  await expect(page.locator(".figures")).toContainText("CompatibilityFULL");
  dialog = await open(page, "Set compatibility");
  await dialog.getByLabel("Compatibility level").selectOption("");
  await dialog.getByRole("button", { name: "Set", exact: true }).click();
  await expect(page.locator(".figures")).toContainText("(default)BACKWARD");

  dialog = await open(page, "Delete");
  await dialog.getByLabel("permanently").check();
  await expect(dialog.getByRole("button", { name: "Delete" })).toBeDisabled();
  await dialog.getByLabel("Type the name").fill(name);
  await dialog.getByRole("button", { name: "Delete" }).click();
  await expect(page).toHaveURL(`${demo.url}/schemas`);
  expect(await (await fetch(`${demo.parts.registry}/subjects?deleted=true`)).json()).not.toContain(name);
});

test("a subject links to its topic and its references", async ({ page, demo }) => {
  await demo.shell(`headwater topic create invoices
    echo 'syntax = "proto3"; message Money { int64 cents = 1; }' | headwater schema register money - --type protobuf`);
  await page.goto(`${demo.url}/schemas`);
  await searchList(page, "subjects", "money");
  await expect(page.getByRole("row", { name: /money/ })).toContainText("Protobuf");
  await inspect(page, "schemas");
  const dialog = await open(page, "Set default compatibility");
  const restore = await commandOf(dialog);
  await dialog.getByLabel("Compatibility level").selectOption("BACKWARD_TRANSITIVE");
  await dialog.getByRole("button", { name: "Set", exact: true }).click();
  await expect(page.locator(".figures")).toContainText("BACKWARD_TRANSITIVE");
  expect(await demo.shell(restore)).toContain('"BACKWARD"');

  await open(page, "Register schema");
  await dialog.getByLabel("Subject").fill("invoices-value");
  await dialog.getByLabel("Type").selectOption("PROTOBUF");
  await dialog.getByLabel("Schema", { exact: true }).fill('syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }');
  await dialog.getByLabel("References").fill("money.proto=money:1");
  await dialog.getByRole("button", { name: "Register" }).click();
  await expect(page.getByRole("link", { name: "invoices", exact: true })).toHaveAttribute("href", "/topics/invoices");
  await inspect(page, "schema");
  await page.getByRole("link", { name: "money" }).click();
  await expect(page.locator(".schema pre")).toContainText("cents");
});

test("schemas need permissions, and a read-only console has no buttons", async ({ page, secured, readOnly }) => {
  await secured.shell(`headwater topic create guarded; echo '"long"' | headwater schema register guarded - --type avro`);
  await allowReader(page, secured, "describe topic guarded", "schemas.list", "guarded");
  await logIn(page, secured, "nobody", "/schemas");
  expect(await (await page.request.post(`${secured.url}/api/schemas.list`, { data: {} })).json()).toMatchObject({ names: [] });
  await logIn(page, secured, "reader", "/schemas/guarded");
  for (const [label, operation] of [["New version", "WRITE"], ["Set compatibility", "ALTER_CONFIGS"], ["Delete", "DELETE"]] as const) {
    await expectDenied(page, label, `${operation} permission on the topic guarded`);
  }
  const changes = { register: { subject: "other", kind: "AVRO", schema: '"int"', references: [] }, set_level: { subject: "guarded", level: "NONE" }, delete: { subject: "guarded", is_permanent: false } };
  for (const [name, data] of Object.entries(changes)) {
    expect((await page.request.post(`${secured.url}/api/schemas.${name}`, { data })).status()).toBe(403);
  }
  expect(await secured.shell("headwater schema list")).toContain("guarded");
  await secured.shell("headwater acl remove User:reader describe topic guarded");

  await page.goto(`${readOnly.url}/schemas/orders-value`);
  await expect(page.locator(".schema pre")).toContainText("product");
  await expect(page.locator("header.page").getByRole("button")).toHaveCount(0);
});

test("a service that is not configured names its setting", async ({ page, demo }) => {
  const alone = await startConsole({ broker: demo.parts.broker ?? "" });
  try {
    for (const [path, setting] of Object.entries({ schemas: "schema.registry.url", connectors: "connect.url", sql: "sql.url" })) {
      await page.goto(`${alone.url}/${path}`);
      await expect(page.locator(".empty pre")).toHaveText(new RegExp(`^${setting}=http://`));
    }
    await inspect(page, "service-not-set-up");
  } finally {
    await alone.stop();
  }
});
