import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { commandOf, createTopic, expect, inspect, logIn, open, test } from "./fixtures";
import { password, startConsole } from "./platform";

/** The names of all calls of one kind, so that a new call is checked too. */
function calls(kind: string): string[] {
  const types = readFileSync(new URL("../src/types.ts", import.meta.url), "utf8");
  const block = types.split(`export type ${kind} = {\n`)[1]?.split("\n};")[0] ?? "";
  const names = [...block.matchAll(/^ {2}"(.+?)"/gm)].map((it) => it[1] ?? "").filter((it) => !it.startsWith("session."));
  expect(names.length).toBeGreaterThan(0);
  return names;
}

test("a wrong password is refused, and a login keeps the address", async ({ page, secured }) => {
  await page.goto(`${secured.url}/topics`);
  await page.getByLabel("User").fill("admin");
  await page.getByLabel("Password").fill("wrong");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("The name or the password is wrong");
  await inspect(page, "login");
  await logIn(page, secured, "admin", "/topics");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Topics");
  expect(await page.evaluate(() => document.cookie)).toBe("");
});

test("a logout ends the login in the server, and keeps the theme", async ({ page, secured, request }) => {
  await logIn(page, secured, "admin");
  const [cookie] = await page.context().cookies();
  expect(cookie).toMatchObject({ httpOnly: true, sameSite: "Strict" });
  const headers = { cookie: `${cookie?.name}=${cookie?.value}` };
  const status = async () => (await request.post(`${secured.url}/api/about`, { data: {}, headers })).status();
  expect(await status()).toBe(200);
  await page.getByLabel("Theme").selectOption("dark");
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(14, 20, 26)");
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByLabel("Password")).toBeVisible();
  expect(await status()).toBe(401);
  await page.reload();
  await expect(page.getByLabel("Password")).toBeVisible();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(14, 20, 26)");
});

test("an ended login brings the login form, however late its answer comes", async ({ page, secured }) => {
  await logIn(page, secured, "admin", "/topics");
  await expect(page.locator(".loading")).toHaveCount(0);
  // Each answer about the login comes behind the refusal of the list.
  await page.route("**/api/about", async (route) => {
    await page.waitForResponse((it) => it.url().endsWith("/topics.list") && it.status() === 401, { timeout: 0 });
    await route.continue();
  });
  await page.context().clearCookies();
  await expect(page.getByLabel("Password")).toBeVisible();
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("a login that the next request does not find gives the reason", async ({ page, secured }) => {
  await page.route("**/api/about", (route) => route.fulfill({ status: 401, json: { message: "Log in first", remedy: null } }));
  await page.goto(secured.url);
  await page.getByLabel("User").fill("admin");
  await page.getByLabel("Password").fill(password("admin"));
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("session.keys");
});

test("no call works without a login", async ({ secured, request }) => {
  for (const name of ["Reads", "Changes", "Streams"].flatMap(calls)) {
    expect((await request.post(`${secured.url}/api/${name}`, { data: {} })).status(), name).toBe(401);
  }
});

test("a console that is read-only refuses each change", async ({ readOnly, request }) => {
  for (const name of calls("Changes")) {
    const answer = await request.post(`${readOnly.url}/api/${name}`, { data: {} });
    expect([answer.status(), (await answer.json()).message], name).toEqual([403, "This console is read-only"]);
  }
});

test("a page of another site cannot act in the user's name", async ({ page, secured }) => {
  await logIn(page, secured, "admin");
  // Another port of the same host gets the cookie sent along, so this is the hardest case.
  const other = createServer((_, answer) => answer.end("another site"));
  await new Promise<void>((ready) => other.listen(0, "127.0.0.1", ready));
  const foreign = await page.context().newPage();
  await foreign.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}`);
  const answer = foreign.waitForResponse(`${secured.url}/api/session.logout`);
  await foreign.evaluate((action) => {
    document.body.appendChild(Object.assign(document.createElement("form"), { action, method: "POST" })).submit();
  }, `${secured.url}/api/session.logout`);
  expect((await answer).status()).toBe(403);
  await expect(foreign.getByText("A page of another site may not send this request")).toBeVisible();
  other.close();
  expect((await page.request.post(`${secured.url}/api/about`, { data: {} })).status()).toBe(200);
});

test("the keyboard reaches the pages, and the theme lasts", async ({ page, demo }) => {
  await page.goto(`${demo.url}/no/such/page`);
  await expect(page.getByText("The console has no page at this address")).toBeVisible();
  await page.keyboard.press("Tab");
  await expect(page.getByRole("link", { name: "Skip to the content" })).toBeFocused();
  await page.getByRole("link", { name: "Topics", exact: true }).press("Enter");
  await expect(page.getByRole("main")).toBeFocused();
  await page.getByLabel("Theme").selectOption("dark");
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(14, 20, 26)");
  await page.reload();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(14, 20, 26)");
});

test("a page says so when its server is gone", async ({ page, demo }) => {
  const own = await startConsole(demo.parts);
  await page.goto(`${own.url}/topics`);
  await expect(page.getByRole("table")).toBeVisible();
  await own.stop();
  await expect(page.getByRole("alert")).toContainText("The console's server does not answer");
});

test("a console with a login of its own that cannot read the ACLs denies, and names the fixes", async ({ secured, request }) => {
  const login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=nobody", `sasl.password=${password("nobody")}`];
  await request.post(`${secured.url}/api/session.login`, { data: { user: " admin ", password: password("admin") } });
  const { bootstrap, user } = await (await request.post(`${secured.url}/api/about`, { data: {} })).json();
  expect(user).toBe("admin");
  const settings = login.map((it) => `client.${it}`);
  for (const [more, status, text] of [[[], 503, "authorization.enabled=false"], [["authorization.enabled=false"], 403, "the DESCRIBE permission on the cluster"]] as const) {
    const own = await startConsole({ ...secured.parts, broker: bootstrap }, ...[...settings, ...more].flatMap((it) => ["--set", it]));
    const answer = await request.post(`${own.url}/api/connectors.list`, { data: {} });
    const got = [answer.status(), await answer.text()];
    await own.stop();
    expect(got).toEqual([status, expect.stringContaining(text)]);
  }
});

test("a command with a control character cannot be copied", async ({ page, demo, request }) => {
  const group = "login\x03echo";
  await createTopic(demo, "login-control");
  await request.post(`${demo.url}/api/groups.reset`, { data: { group, topic: "login-control", to: "earliest" } });
  await page.goto(`${demo.url}/groups/${encodeURIComponent(group)}`);
  const dialog = await open(page, "Delete group");
  expect(await commandOf(dialog)).toContain("login\ufffdecho");
  await expect(dialog.getByRole("button", { name: "Copy" })).toHaveCount(0);
});
