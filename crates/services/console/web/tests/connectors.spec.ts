// The pages of Connect. The tests run only the generator, which connects to nothing.
import type { ConnectorCheck, ConnectorDetails, ConnectorForm } from "../src/types";
import { allowReader, commandOf, expect, expectDenied, inspect, logIn, open, searchList, test } from "./fixtures";
import type { Platform } from "./platform";

const GENERATOR = { "connector.class": "headwater.GeneratorConnector", iterations: "3" };

const at = (platform: Platform, name: string): string => `${platform.parts.connect}/connectors/${encodeURIComponent(name)}`;
const stored = async (platform: Platform, name: string): Promise<unknown> => (await fetch(`${at(platform, name)}/config`)).json();
const create = (platform: Platform, config: object): Promise<string> =>
  platform.shell(`headwater connector create - <<'EOF'\n${JSON.stringify({ ...GENERATOR, ...config })}\nEOF`);

test("a connector is created from its form, paused, resumed, restarted and deleted", async ({ page, demo }) => {
  const name = "<b>users</b> & co";
  await page.goto(`${demo.url}/connectors`);
  await searchList(page, "connectors", "orders-generator");
  await expect(page.getByRole("row", { name: /orders-generator/ })).toContainText("Running");
  await inspect(page, "connectors");
  let dialog = await open(page, "Create connector");
  await dialog.getByLabel("Plugin").selectOption(GENERATOR["connector.class"]);
  await dialog.getByLabel("name", { exact: true }).fill(name);
  await dialog.getByRole("button", { name: "Create" }).click();
  await expect(dialog.getByLabel("kafka.topic")).toHaveAttribute("aria-invalid", "true");
  await dialog.locator("summary", { hasText: /^Connector/ }).click();
  await dialog.getByLabel("quickstart").selectOption("users");
  await dialog.getByLabel("iterations").fill("3");
  await inspect(page, "connector-form");
  await dialog.getByLabel("kafka.topic").fill("generated-users");
  await dialog.locator("summary", { hasText: "Additional settings" }).click();
  await dialog.getByLabel("Name of a new setting").fill("producer.override.linger.ms");
  await page.keyboard.press("Enter");
  await dialog.getByLabel("producer.override.linger.ms", { exact: true }).fill("7");
  await dialog.getByRole("button", { name: "Validate" }).click();
  await expect(dialog).toContainText("The settings are valid");
  const line = await commandOf(dialog);
  await dialog.getByRole("button", { name: "Create" }).click();
  await expect(page.getByRole("link", { name: "generated-users" })).toBeVisible();
  const config = await stored(demo, name);
  expect(config).toMatchObject({ quickstart: "users", "producer.override.linger.ms": "7" });

  for (const [label, state] of [["Pause", "Paused"], ["Resume", "Running"], ["Restart", "Running"]] as const) {
    await (await open(page, label)).getByRole("button", { name: label }).click();
    await expect(page.getByRole("dialog")).toHaveCount(0);
    await expect(page.locator(".figures")).toContainText(`State${state}`);
  }
  dialog = await open(page, "Delete");
  const deletion = await commandOf(dialog);
  await dialog.getByLabel("Type the name").fill(name);
  await dialog.getByRole("button", { name: "Delete" }).click();
  await expect.poll(async () => (await fetch(at(demo, name))).status).toBe(404);
  await demo.shell(line);
  expect(await stored(demo, name)).toEqual(config);
  await demo.shell(deletion);
});

test("a failed task shows its error, and pasted JSON fixes it", async ({ page, demo }) => {
  const config = { name: "failing", "kafka.topic": "failing" };
  await create(demo, { ...config, "value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter" });
  await page.goto(`${demo.url}/connectors`);
  await searchList(page, "connectors", "failing");
  await expect(page.getByRole("row", { name: /failing/ })).toContainText("1 failed");
  await page.getByRole("link", { name: "failing" }).click();
  const { tasks } = (await (await fetch(`${at(demo, "failing")}/status`)).json()) as { tasks: [{ trace: string }] };
  await expect(page.locator(".trace pre")).toHaveText(tasks[0].trace);
  await inspect(page, "connector");
  await (await open(page, "Restart failed")).getByRole("button", { name: "Restart failed" }).click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await (await open(page, "Restart task")).getByRole("button", { name: "Restart" }).click();
  await expect(page.getByRole("dialog")).toHaveCount(0);

  const dialog = await open(page, "Edit");
  await dialog.getByRole("button", { name: "JSON" }).click();
  await dialog.getByLabel("Settings as JSON").fill("{");
  await expect(dialog.getByRole("button", { name: "Save" })).toBeDisabled();
  await expect(dialog.getByRole("button", { name: "Form" })).toBeDisabled();
  await dialog.getByLabel("Settings as JSON").fill(JSON.stringify({ config: { ...GENERATOR, ...config, "random.seed": 0 } }).replace(":0", ":9007199254740993"));
  await dialog.getByRole("button", { name: "Save" }).click();
  // The restarted task runs for a moment too, so only the dialog tells that the settings are saved.
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await expect(page.locator(".figures")).toContainText("1 of 1");
  expect(await stored(demo, "failing")).toMatchObject({ "random.seed": "9007199254740993" });
  await demo.shell("headwater connector delete failing");
});

test("secrets stay in the server, and follow no new address", async ({ page, demo }) => {
  // The worker accepts these settings, and ignores them.
  const host = new URL(demo.url).host;
  // A password can hold the marks of another form of login.
  const mixed = [
    [`jdbc:postgresql://${host}/shop?user=app&password=hunter2@hunter2&tls=on`, "jdbc:postgresql://127.0.0.1:[hidden]&tls=on"],
    [`jdbc:sqlserver://${host};user=app;password=hunter2@hunter2`, "jdbc:sqlserver://127.0.0.1:[hidden]"],
    [`postgres://ada:hunter2?password=hunter2&hunter2@${host}`, `postgres://ada:[hidden]@${host}`],
    [`ada:hunter2?password=hunter2@${host}`, "ada:[hidden]"],
    [`ada:hunter2@tcp(${host})/shop`, `ada:[hidden]@tcp(${host})/shop`],
    [`https://hunter2@${host}/?token=hunter2@hunter2`, "https://[hidden]"],
    [`jdbc:oracle:thin:ada/hunter2@tcps://${host}/shop?password=hunter2@hunter2`, "jdbc:oracle:thin:ada/[hidden]"],
    [`postgres://ada:\${env:CONNECTOR_KEY}@${host}`, `postgres://ada:\${env:CONNECTOR_KEY}@${host}`],
  ];
  const mixedAs = (side: number): Record<string, unknown> => Object.fromEntries(mixed.map((it, index) => [`openlineage.mixed.${index}`, it[side]]));
  const secrets = {
    ...mixedAs(0),
    "db.password": "hunter2-plain",
    "openlineage.db.url": `postgres://ada:hunter2-in@url@${host}/shop?password=hunter2-query&tls=on`,
    "openlineage.db.options": "user=ada;pwd=hunter2-pair",
    "openlineage.http.headers": "Accept: */*, X-Api-Key: hunter2-header",
  };
  await create(demo, { name: "secretive", "kafka.topic": "secretive", "openlineage.db.host": host, "api.token": "${env:CONNECTOR_KEY}", ...secrets });
  const answers: Promise<string>[] = [];
  page.on("response", (it) => it.url().includes("/api/") && answers.push(it.text().catch(() => "")));
  await page.goto(`${demo.url}/connectors/secretive`);
  await expect(page.getByRole("row", { name: /openlineage.db.url/ })).toContainText(`postgres://ada:[hidden]@${host}/shop?password=[hidden]&tls=on`);
  await expect(page.getByRole("row", { name: /api.token/ })).toContainText("${env:CONNECTOR_KEY}");

  let dialog = await open(page, "Edit");
  await dialog.getByLabel("kafka.topic").fill("secretive-too");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog).toHaveCount(0);
  expect(await stored(demo, "secretive")).toMatchObject({ "kafka.topic": "secretive-too", ...mixedAs(1), "db.password": "[hidden]" });
  await expect(page.getByRole("table", { name: "settings" })).toContainText("secretive-too");

  dialog = await open(page, "Edit");
  await dialog.getByLabel("openlineage.db.host", { exact: true }).fill(demo.parts.broker ?? "");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog.getByLabel("db.password", { exact: true })).toHaveAccessibleDescription(/again, because openlineage.db.host has changed/);
  expect(await stored(demo, "secretive")).toMatchObject({ "openlineage.db.host": host });
  await dialog.getByLabel("db.password", { exact: true }).fill("hunter2-typed");
  expect(await commandOf(dialog)).toContain('--set db.password="${SETTING_DB_PASSWORD:?}"');
  expect(await commandOf(dialog)).not.toMatch(/hunter2|\[hidden\]/);

  const { config: was } = (await (await page.request.post(`${demo.url}/api/connectors.describe`, { data: { name: "secretive" } })).json()) as ConnectorDetails;
  expect(was).toMatchObject(mixedAs(1));
  const data = { replaces: "secretive", was, config: { ...GENERATOR, "kafka.topic": "[hidden]" } };
  const moved = (await (await page.request.post(`${demo.url}/api/connectors.save`, { data })).json()) as ConnectorCheck;
  expect(moved.errors["kafka.topic"]).toContain("send the secret itself");
  await page.close();
  const seen = (await Promise.all(answers)).join();
  expect(seen).toContain("[hidden]");
  expect(seen).not.toContain("hunter2");
  await demo.shell("headwater connector delete secretive");
});

test("an edit does not overwrite a newer one", async ({ page, demo }) => {
  const config = { ...GENERATOR, name: "contested", "kafka.topic": "contested", "db.password": "first" };
  const change = async (more: Record<string, string>): Promise<void> => {
    await demo.shell(`headwater connector apply - <<'EOF'\n${JSON.stringify({ ...config, ...more })}\nEOF`);
    await expect.poll(() => stored(demo, "contested")).toMatchObject({ ...more, "db.password": "[hidden]" });
  };
  await create(demo, config);
  await page.goto(`${demo.url}/connectors/contested`);
  const dialog = await open(page, "Edit");
  await dialog.getByLabel("kafka.topic").fill("contested-mine");
  await change({ "random.seed": "4711" });
  await expect(page.locator("table[aria-label=settings]")).toContainText("4711");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog.getByRole("alert")).toContainText("Someone else changed connector contested");
  expect(await stored(demo, "contested")).toEqual({ ...config, "random.seed": "4711", "db.password": "[hidden]" });

  // A newer secret is no conflict, because the edit keeps it.
  await page.reload();
  await open(page, "Edit");
  await dialog.getByLabel("kafka.topic").fill("contested-mine");
  await change({ "random.seed": "4711", "db.password": "second" });
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect.poll(() => stored(demo, "contested")).toMatchObject({ "kafka.topic": "contested-mine", "db.password": "[hidden]" });
  await demo.shell("headwater connector delete contested");
});

test("the form of a plugin with an address starts no check", async ({ request, demo }) => {
  // Only the answer of a check has recommended values.
  const isChecked = async (name: string): Promise<boolean> => {
    const form = (await (await request.post(`${demo.url}/api/connectors.form`, { data: { name } })).json()) as ConnectorForm;
    return form.settings.some((it) => it.recommended.length > 0);
  };
  expect(await isChecked(GENERATOR["connector.class"])).toBe(true);
  expect(await isChecked("io.debezium.connector.postgresql.PostgresConnector")).toBe(false);
});

test("connectors need permissions, and a read-only console has no buttons", async ({ page, secured, readOnly }) => {
  await create(secured, { name: "guarded", "kafka.topic": "guarded-by-connect" });
  const acl = "describe,describe-configs group connect-guarded";
  await allowReader(page, secured, acl, "connectors.list", "guarded");
  await logIn(page, secured, "nobody", "/connectors");
  expect(await (await page.request.post(`${secured.url}/api/connectors.list`, { data: {} })).json()).toEqual([]);
  await logIn(page, secured, "reader", "/connectors/guarded");
  for (const label of ["Edit", "Pause", "Stop", "Reset offsets"]) await expectDenied(page, label, "ALTER_CONFIGS permission on the group connect-guarded");
  await expectDenied(page, "Delete", "DELETE permission on the group connect-guarded");
  for (const verb of ["pause", "stop", "reset_offsets"]) {
    expect((await page.request.post(`${secured.url}/api/connectors.control`, { data: { name: "guarded", verb } })).status(), verb).toBe(403);
  }
  const data = { replaces: null, config: { ...GENERATOR, name: "unwanted", "kafka.topic": "unwanted" } };
  for (const url of [secured.url, readOnly.url]) {
    for (const name of ["check", "save"]) expect((await page.request.post(`${url}/api/connectors.${name}`, { data })).status()).toBe(403);
  }
  expect(await secured.shell("headwater connector list")).not.toMatch(/PAUSED|STOPPED|unwanted/);
  await secured.shell("headwater connector delete guarded");
  await secured.shell(`headwater acl remove User:reader ${acl}`);

  await page.goto(`${readOnly.url}/connectors/orders-generator`);
  await expect(page.getByRole("table", { name: "tasks" })).toContainText("Running");
  await expect(page.getByRole("button", { name: /Edit|Pause|Stop|Restart|Reset|Delete/ })).toHaveCount(0);
});
