// Several clusters, a sub-path, and logins behind a load balancer.
import { createTopic, expect, inspect, logIn, searchList } from "./fixtures";
import { firstFreePort } from "./ports";
import { SUB_PATH } from "./proxy";
import { downloaded } from "./records";
import { FORM, KEYS, named, test } from "./teams";

test("each cluster has its own address, login and settings", async ({ page, demo, secured, securedBrokers, newConsole }) => {
  await createTopic(demo, "teams-of-demo");
  await createTopic(secured, "teams-of-secured");
  const own = await newConsole([
    "default.cluster=demo",
    ...named("demo", [`bootstrap.servers=${demo.parts.broker}`, "read.only=true"]),
    ...named("secured", [securedBrokers, ...FORM]),
  ]);
  await logIn(page, own, "admin", "/clusters/secured/topics");
  await searchList(page, "topics", "teams-of-");
  await expect(page.getByRole("link", { name: "teams-of-secured" })).toHaveAttribute("href", "/clusters/secured/topics/teams-of-secured");
  await expect(page.getByText("Read-only", { exact: true })).toHaveCount(0);
  expect((await page.context().cookies()).map((it) => it.path)).toEqual(["/clusters/secured/api"]);

  await page.getByLabel("Cluster", { exact: true }).selectOption("demo");
  await expect(page).toHaveURL(`${own.url}/clusters/demo/topics`);
  await searchList(page, "topics", "teams-of-");
  await expect(page.getByRole("link", { name: "teams-of-demo" })).toBeVisible();
  await expect(page.getByRole("link", { name: "teams-of-secured" })).toHaveCount(0);
  await expect(page.getByText("Read-only", { exact: true })).toBeVisible();
  await inspect(page, "clusters");
  await page.goBack();
  await expect(page.getByLabel("Cluster", { exact: true })).toHaveValue("secured");

  // An address without a cluster belongs to the default one.
  await page.goto(`${own.url}/topics/teams-of-demo/partitions?a=b`);
  await expect(page).toHaveURL(`${own.url}/clusters/demo/topics/teams-of-demo/partitions?a=b`);
  await expect(page.getByRole("heading", { level: 1 })).toContainText("teams-of-demo");
});

test("a cluster that is down, misconfigured or unknown affects only its own pages", async ({ page, demo, newConsole }) => {
  const own = await newConsole([
    ...named("broken", ["bootstrap.servers="]),
    ...named("down", [`bootstrap.servers=127.0.0.1:${await firstFreePort(1)}`]),
    ...named("up", [`bootstrap.servers=${demo.parts.broker}`]),
  ]);
  for (const [name, text] of [["broken", "are invalid"], ["down", "cannot connect"], ["unknown", "no cluster with that name"]] as const) {
    await page.goto(`${own.url}/clusters/${name}/topics`);
    await expect(page.getByRole("alert").first()).toContainText(text);
    await inspect(page, `cluster-${name}`);
    await page.getByLabel("Cluster", { exact: true }).selectOption("up");
    await expect(page).toHaveURL(/\/clusters\/up\//);
    await page.getByRole("link", { name: "Topics", exact: true }).click();
    await searchList(page, "topics", "orders");
    await expect(page.getByRole("link", { name: "orders", exact: true })).toBeVisible();
  }
});

for (const strips of [true, false]) {
  test(`the console works below a sub-path that the proxy ${strips ? "strips" : "keeps"}`, async ({ page, secured, securedBrokers, newConsole, newProxy }) => {
    const [topic, proxy] = [`teams-proxy-${strips}`, await newProxy(strips)];
    await createTopic(secured, topic);
    await secured.shell(`echo first-record | headwater produce ${topic}`);
    const own = await newConsole([securedBrokers, ...FORM, `sql.url=${secured.parts.sql}`, `public.url=${proxy.url}`]);
    proxy.targets.push(own.url);
    await logIn(page, { ...own, url: proxy.url }, "admin", "");
    expect((await page.context().cookies()).map((it) => it.path)).toEqual([`${SUB_PATH}/api`]);

    // The editor's script loads on demand.
    await page.getByRole("link", { name: "SQL", exact: true }).click();
    await expect(page.locator(".cm-editor")).toBeVisible();
    await page.goto(`${proxy.url}/topics/${topic}`);
    await expect(page.getByText("first-record")).toBeVisible();
    expect(await downloaded(page, page.getByRole("link", { name: "JSON lines" }))).toContain("first-record");

    const live = page.waitForResponse(`${proxy.url}/api/records/live`);
    await page.goto(`${proxy.url}/topics/${topic}?from=live`);
    await live;
    await expect(async () => {
      await secured.shell(`echo later-record | headwater produce ${topic}`);
      await expect(page.getByText("later-record").first()).toBeVisible({ timeout: 5000 });
    }).toPass();

    const foreign = await page.request.post(`${proxy.url}/api/session.logout`, { data: {}, headers: { origin: "http://other.example" } });
    expect(foreign.status()).toBe(403);
    await page.getByRole("button", { name: "Log out" }).click();
    await expect(page.getByLabel("Password")).toBeVisible();
    expect(await page.context().cookies()).toEqual([]);
    expect(proxy.strays).toEqual([]);
  });
}

test("a login works on each console behind a load balancer, and outlasts the first one", async ({ page, secured, securedBrokers, newConsole, newProxy }) => {
  await createTopic(secured, "teams-balanced");
  const proxy = await newProxy(true);
  const settings = [securedBrokers, ...FORM, KEYS, `public.url=${proxy.url}`];
  const [first, second, third] = [await newConsole(settings), await newConsole(settings), await newConsole(settings)];
  proxy.targets.push(first.url);
  await logIn(page, { ...first, url: proxy.url }, "admin");
  proxy.targets.splice(0, 1, second.url, third.url);
  await first.stop();
  await page.goto(`${proxy.url}/topics`);
  await searchList(page, "topics", "teams-balanced");
  await expect(page.getByRole("link", { name: "teams-balanced" })).toBeVisible();
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByLabel("Password")).toBeVisible();
  for (const target of proxy.targets) {
    expect((await page.request.post(`${proxy.url}/api/about`, { data: {} })).status(), target).toBe(401);
  }
});
