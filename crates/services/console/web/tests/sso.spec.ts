// Single sign-on at a real provider, through a proxy with a sub-path.
import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createTopic, expect, inspect, searchList } from "./fixtures";
import { start } from "./platform";
import { CLIENT_SECRET, type IdentityProvider, startProvider } from "./provider";
import type { Proxy } from "./proxy";
import { AS_ADMIN, KEYS, test as base } from "./teams";

interface Setup {
  proxy: Proxy;
  provider: IdentityProvider;
  settings: string[];
  /** Adds a console behind the proxy. A later setting wins. */
  addConsole: (...more: string[]) => Promise<void>;
}

const test = base.extend<{ sso: Setup }>({
  sso: async ({ page, secured, securedBrokers, newConsole, newProxy }, use) => {
    const proxy = await newProxy(true);
    const provider = await startProvider(secured.folder, proxy.url);
    const settings = [`public.url=${proxy.url}`, `oidc.issuer.url=${provider.issuer}`, "oidc.client.id=console", `oidc.client.secret=${CLIENT_SECRET}`];
    settings.push("oidc.ssl.truststore.type=PEM", `oidc.ssl.truststore.location=${provider.certificate}`, securedBrokers, ...AS_ADMIN, KEYS);
    const hosts = new Set<string>();
    page.on("request", (request) => hosts.add(new URL(request.url()).hostname));
    await use({ proxy, provider, settings, addConsole: async (...more) => void proxy.targets.push((await newConsole([...settings, ...more])).url) });
    await provider.stop();
    expect([...hosts].filter((it) => !["", "127.0.0.1", "localhost"].includes(it))).toEqual([]);
    expect(proxy.strays).toEqual([]);
  },
});

// Only the browser skips the check of the provider's certificate.
test.use({ ignoreHTTPSErrors: true });

const begin = (page: Page): Promise<void> => page.getByRole("button", { name: "Log in with single sign-on" }).click();
const logOutButton = (page: Page) => page.getByRole("button", { name: "Log out" });

async function allow(page: Page, account: string): Promise<void> {
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: "Allow" }).click();
}

async function signOn(page: Page, address: string, account: string): Promise<void> {
  await page.context().clearCookies();
  await page.goto(address);
  await begin(page);
  await allow(page, account);
}

test("the person's ACLs decide on each console, and a logout also ends the provider's session", async ({ page, secured, sso }) => {
  await createTopic(secured, "sso-allowed");
  await createTopic(secured, "sso-hidden");
  await secured.shell("headwater acl add User:oidc:carol read topic sso-allowed");
  await sso.addConsole();
  await sso.addConsole();
  await page.goto(`${sso.proxy.url}/topics?a=b`);
  await expect(page.getByText("your organization's account")).toBeVisible();
  await inspect(page, "sso");
  await begin(page);
  await allow(page, "carol");
  await expect(page).toHaveURL(`${sso.proxy.url}/topics?a=b`);
  await expect(page.getByText("oidc:carol", { exact: true })).toBeVisible();
  await searchList(page, "topics", "sso-");
  await expect(page.getByRole("link", { name: "sso-allowed" })).toBeVisible();
  await expect(page.getByRole("link", { name: "sso-hidden" })).toHaveCount(0);

  await logOutButton(page).click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await begin(page);
  await expect(page.getByLabel("Account")).toBeVisible();
});

test("a logout revokes the cookie while the provider is down, and the audit log names the person", async ({ page, request, sso }) => {
  const own = await start(() => ["console", "--listen", "0", ...sso.settings.flatMap((it) => ["--set", it])], {}, "console.log");
  try {
    sso.proxy.targets.push(own.url);
    await signOn(page, sso.proxy.url, "dave");
    await expect(logOutButton(page)).toBeVisible();
    const cookie = (await page.context().cookies()).find((it) => it.name.endsWith("-sso"));
    expect(cookie).toMatchObject({ httpOnly: true, sameSite: "Strict" });
    const headers = { cookie: `${cookie?.name}=${cookie?.value}` };
    const status = async () => (await request.post(`${own.url}/api/topics.delete`, { data: { name: "sso-kept" }, headers })).status();
    expect(await status()).toBe(403);
    await sso.provider.stop();
    await logOutButton(page).click();
    await expect(page.getByText("your organization's account")).toBeVisible();
    expect(await status()).toBe(401);
    const log = (): string => readFileSync(join(own.folder, "console.log"), "utf8");
    for (const action of ["log in", "delete a topic", "log out"]) await expect.poll(log).toMatch(new RegExp(`User:oidc:dave.*${action}`));
    expect(log()).not.toContain(CLIENT_SECRET);
  } finally {
    await own.stop();
  }
});

test("a name from the provider does not become a super user", async ({ page, sso }) => {
  for (const [more, status, text] of [
    [[], 403, "User:oidc:admin lacks"],
    [["oidc.principal.prefix=none"], 403, "oidc.privileged.users"],
    [["oidc.principal.prefix=none", "oidc.privileged.users=admin"], 200, ""],
  ] as const) {
    sso.proxy.targets.length = 0;
    await sso.addConsole(...more);
    await signOn(page, sso.proxy.url, "admin");
    await expect(logOutButton(page)).toBeVisible();
    await page.goto("about:blank");
    const answer = await page.request.post(`${sso.proxy.url}/api/acls.list`, { data: {} });
    expect([answer.status(), await answer.text()]).toEqual([status, expect.stringContaining(text)]);
  }
});

test("a verified email address can name the person, also after the provider rotates its key", async ({ page, sso }) => {
  await sso.addConsole("oidc.principal.claim=email");
  await signOn(page, sso.proxy.url, "unverified");
  await expect(page.getByRole("alert")).toContainText("not verified");
  sso.provider.rotate();
  await signOn(page, sso.proxy.url, "erin");
  await expect(page.getByText("oidc:erin@example.test", { exact: true })).toBeVisible();
});

test("denied consent and a wrong state give no login, and the next attempt works", async ({ page, sso }) => {
  await sso.addConsole();
  await page.goto(`${sso.proxy.url}/groups`);
  await begin(page);
  await page.getByRole("button", { name: "Deny" }).click();
  await expect(page.getByRole("alert")).toContainText("access_denied");
  await inspect(page, "sso-denied");

  await page.route("**/api/session.callback", (route) => route.continue({ postData: { ...route.request().postDataJSON(), state: "wrong" } }), { times: 1 });
  await begin(page);
  await allow(page, "frank");
  await expect(page.getByRole("alert")).toContainText("did not start in this browser");
  expect((await page.request.post(`${sso.proxy.url}/api/about`, { data: {} })).status()).toBe(401);

  // The provider still knows the person.
  await begin(page);
  await expect(page).toHaveURL(`${sso.proxy.url}/groups`);
  await expect(logOutButton(page)).toBeVisible();
});

test("the console starts while the provider is down", async ({ page, sso }) => {
  await sso.provider.stop();
  await sso.addConsole();
  await page.goto(sso.proxy.url);
  await begin(page);
  await expect(page.getByRole("alert")).toContainText("The identity provider does not answer");
  await sso.provider.resume();
  await begin(page);
  await allow(page, "grace");
  await expect(logOutButton(page)).toBeVisible();
});

test("a wrong client secret and an untrusted certificate are reported", async ({ page, sso, newConsole }) => {
  await sso.addConsole("oidc.client.secret=wrong");
  await signOn(page, sso.proxy.url, "heidi");
  await expect(page.getByRole("alert")).toContainText("invalid_client");
  sso.proxy.targets[0] = (await newConsole(sso.settings.filter((it) => !it.startsWith("oidc.ssl.")))).url;
  await begin(page);
  await expect(page.getByRole("alert")).toContainText("certificate");
});
