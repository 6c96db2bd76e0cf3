import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, inspect, logIn, test } from "./fixtures";
import { startNodes } from "./nodes";

test("the demo's orders flow through a connector, a topic and a query into a table", async ({ page, demo }) => {
  await page.goto(`${demo.url}/flow?search=orders`);
  const node = (kind: string) => page.locator(".node", { has: page.getByText(kind, { exact: true }) }).first();
  await expect(node("Source connector")).toContainText("running");
  await expect(node("SQL query")).toContainText(/running.*lag/);
  await expect(node("SQL table")).toContainText(/[1-9].*\/s/);
  await expect.poll(() => page.locator(".edge.active").count()).toBeGreaterThanOrEqual(3);
  await inspect(page, "flow");
  await node("SQL table").press("Enter");
  await expect(page).toHaveURL(/\/sql\?text=SELECT/);
});

test("the map shows groups and applications with their lag @kafka", async ({ page, demo }) => {
  const group = "<img src=x onerror=alert(1)>/map";
  await demo.shell(`
    headwater topic create map-input map-app-counts-changelog --partitions 1
    seq 9 | headwater produce map-input
    headwater consume map-input --group '${group}' --count 2
    headwater consume map-input --group map-app --count 6`);
  await page.goto(`${demo.url}/flow?search=MAP-INPUT`);
  await expect(page.locator(".node")).toHaveText([
    /^Topicmap-input/,
    /^Streams applicationmap-app.*lag 3$/,
    /^Consumer group<img src=x onerror=alert\(1\)>\/map.*lag 7$/,
  ]);
  await page.getByLabel("Search the map").fill("no such name");
  await expect(page.getByText("Nothing on the map has this name")).toBeVisible();
});

test("the map and the consumers of a topic name a broker that does not answer", async ({ page }) => {
  test.slow();
  // Broker 3 stays in the metadata, but with an address that closes each connection.
  const mute = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1").unref();
  await once(mute, "listening");
  const nodes = await startNodes({ 3: [`advertised.listeners=PLAINTEXT://127.0.0.1:${(mute.address() as AddressInfo).port}`] });
  try {
    await expect(() => nodes.shell("headwater topic list | grep map-gap || headwater topic create map-gap --assignment 1")).toPass();
    for (const path of ["/flow", "/topics/map-gap/readers"]) {
      await page.goto(nodes.url + path);
      await expect(page.getByText("Data from broker 3 is missing")).toBeVisible();
    }
  } finally {
    await nodes.stop();
    mute.close();
  }
});

test("the map of a user without permissions is empty", async ({ page, secured }) => {
  await secured.shell("headwater topic create map-secret; seq 2 | headwater produce map-secret; headwater consume map-secret --group map-spy --count 1");
  await logIn(page, secured, "admin", "/flow?search=map-secret");
  await expect(page.locator(".node")).toHaveCount(2);
  await logIn(page, secured, "nobody", "/flow");
  await expect(page.getByText("No data flow yet")).toBeVisible();
  await expect(page.getByText("The map cannot show")).toHaveCount(0);
});
