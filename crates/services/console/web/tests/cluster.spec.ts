// The overview, the brokers and the transactions.
import type { Locator, Page } from "@playwright/test";
import { test as base, commandOf, createTopic, expect, expectDenied, inspect, logIn, open, searchList } from "./fixtures";
import { type Nodes, hang, startNodes } from "./nodes";
import { startConsole } from "./platform";

const test = base.extend<{ nodes: Nodes }>({
  nodes: async ({}, use) => {
    const nodes = await startNodes();
    try {
      await expect(async () => expect((await nodes.shell("headwater cluster describe")).match(/active/g)).toHaveLength(3)).toPass();
      await use(nodes);
    } finally {
      await nodes.stop();
    }
  },
});

const card = (page: Page, title: string): Locator => page.locator(".card").filter({ has: page.getByRole("heading", { name: title, exact: true }) });
const rows = (within: Page | Locator, name: string): Locator => within.getByRole("table", { name, exact: true }).locator("tbody tr");
const health = (page: Page): Locator => page.getByRole("region", { name: "Health" });

/** Raises a throttle of 1 KiB a second. The command leaves out a broker that stalls, so it may need another try. */
async function speedUp(nodes: Nodes): Promise<void> {
  await nodes.shell("headwater partition throttle 1G --execute");
  await expect(async () => {
    const rates = await nodes.shell("headwater partition throttle");
    if (/\b1024\b/.test(rates)) await nodes.shell("headwater partition throttle 1G --execute");
    expect(rates).not.toMatch(/\b1024\b/);
  }).toPass();
}

test("the overview shows the demo at work", async ({ page, demo }) => {
  await page.goto(demo.url);
  await expect(health(page)).toContainText("The cluster is healthy.");
  await expect(card(page, "Busiest topics").getByRole("listitem").first()).toContainText(/[1-9][\d.]*K?\/s/);
  await expect(card(page, "Records written").getByRole("img")).toBeVisible();
  await expect(card(page, "Total consumer lag").getByRole("img")).toBeVisible();
  await expect(card(page, "Brokers")).toContainText(/\d+% used/);
  await inspect(page, "overview");
  await card(page, "Busiest topics").getByRole("listitem").first().getByRole("link").click();
  await expect(page).toHaveURL(/\/topics\/.+/);
});

test("the overview does not call unchecked services healthy", async ({ page, demo }) => {
  const findings = [{ severity: "advice", kind: "services_unchecked", message: "the services were not fully checked", subjects: ["connect-status"], count: 1, remedy: "run the check again" }];
  let isOk = true;
  await page.route("**/api/cluster.health", (route) => route.fulfill({ json: { is_ok: isOk, unchecked: ["services"], findings } }));
  await page.goto(demo.url);
  await expect(health(page).getByRole("heading")).toHaveText("The brokers are healthy, but the health of the services is unknown.");
  isOk = false;
  await page.reload();
  await expect(health(page).getByRole("heading")).toHaveText("The cluster is not healthy.");
});

test("a single broker shows its quorum, disk and settings, and cannot be drained @kafka", async ({ page, demo }) => {
  await createTopic(demo, "cluster-single");
  await page.goto(demo.url);
  await expect(health(page)).toContainText("The cluster is healthy.");
  await page.getByRole("link", { name: "All brokers" }).click();
  await expect(rows(page, "brokers")).toHaveText([/active/]);
  await expect(rows(page, "members").first()).toContainText("leader");
  await expect(rows(page, "log directories")).toHaveText([/\d+% used/]);
  await rows(page, "brokers").getByRole("link").click();
  await expect(rows(page, "settings").first()).toBeVisible();
  await inspect(page, "broker");
  const dialog = await open(page, "Drain");
  await expect(dialog.getByRole("alert")).toContainText(/only 0 brokers can hold one\s*add a broker/);
  await expect(dialog.getByRole("button", { name: "Drain" })).toBeDisabled();
  await page.goto(`${demo.url}/brokers/77`);
  await expect(page.getByText("The cluster has no broker 77")).toBeVisible();
});

test("an open transaction is listed until it ends @kafka", async ({ page, demo }) => {
  const id = "<b>pay</b>/1";
  await demo.shell("headwater topic create cluster-open --partitions 1");
  // The producer commits when its input ends.
  const input = "(echo one; for _ in $(seq 1200); do [ -e cluster-commit ] && break; sleep 0.2; done)";
  const producer = demo.shell(`${input} | headwater produce cluster-open --transactional-id '${id}' -X transaction.timeout.ms=600000`);
  await page.goto(`${demo.url}/transactions`);
  await searchList(page, "open transactions", id);
  const row = rows(page, "open transactions").filter({ hasText: id });
  await expect(row).toContainText(/Ongoing.*10 min.*cluster-open-0/);
  await expect(page.getByText("no hanging transactions")).toBeVisible();
  await inspect(page, "transactions");
  await demo.shell("touch cluster-commit");
  await producer;
  await expect(row).toHaveCount(0);
});

test("a user without permissions gets reasons, and no blank page", async ({ page, secured }) => {
  await secured.shell("headwater topic create cluster-hidden");
  await logIn(page, secured, "nobody");
  await expect(health(page)).toContainText("You may not see the cluster's health.");
  await expect(card(page, "Brokers")).toContainText("active");
  await expect(card(page, "Busiest topics")).toContainText("No topics");
  await page.getByRole("link", { name: "All brokers" }).click();
  await expect(card(page, "Quorum")).toContainText("AUTHORIZATION_FAILED");
  await expect(card(page, "Disks")).toContainText("AUTHORIZATION_FAILED");
  await rows(page, "brokers").getByRole("link").click();
  await expectDenied(page, "Drain", "ALTER permission on the cluster");
  const broker = Number(page.url().split("/").pop());
  const answer = await page.request.post(`${secured.url}/api/drain.start`, { data: { broker, throttle_kib: 1 } });
  expect(answer.status()).toBe(403);
  expect(await secured.shell("headwater cluster describe")).not.toContain("cordoned");
});

test("a read-only console drains nothing", async ({ page, readOnly }) => {
  await page.goto(`${readOnly.url}/brokers`);
  await rows(page, "brokers").getByRole("link").click();
  await expect(rows(page, "log directories")).toHaveCount(1);
  await expect(page.getByRole("button", { name: "Drain" })).toHaveCount(0);
  for (const name of ["drain.start", "moves.cancel"]) {
    expect((await page.request.post(`${readOnly.url}/api/${name}`, { data: { broker: 1 } })).status()).toBe(403);
  }
});

test("the balancer shows its state, and previews the loss of a rack", async ({ page, nodes }) => {
  await createTopic(nodes, "pair", "--assignment 1:3");
  await page.goto(`${nodes.url}/brokers`);
  await page.getByRole("link", { name: "Balancer" }).click();
  await expect(rows(page, "loads")).toHaveCount(3);
  await page.getByLabel("Broker or rack").selectOption("Rack zone-3");
  await expect(rows(page, "healing moves").filter({ hasText: "pair-0" })).toHaveText(/1, 3\s*1, 2.*rebuild a lost replica/);
  await inspect(page, "balancer");
});

test("a drain can be cancelled, and ends cleanly without its page", async ({ page, nodes }) => {
  test.slow();
  await nodes.shell("headwater topic create stock --assignment 3:1,2:3,1:2");
  // Under the throttle these partitions need longer than the test may take.
  await nodes.shell("for p in 0 1; do head -c 24M /dev/zero | base64 -w 100000 | headwater produce stock --partition $p -X compression.type=none; done");
  const throttle = (): Promise<string> => nodes.shell("headwater partition throttle");
  const drain = async (): Promise<string> => {
    const dialog = await open(page, "Drain");
    await expect(rows(dialog, "planned reassignments")).toHaveCount(2);
    await dialog.getByLabel("Throttle").fill("fast");
    await expect(dialog.getByRole("button", { name: "Drain" })).toBeDisabled();
    await dialog.getByLabel("Throttle").fill("0.001");
    const line = await commandOf(dialog);
    expect(line).toBe("headwater cluster drain 3 --throttle 1K --execute");
    if (!(await card(page, "Drain of broker 3").count())) await inspect(page, "drain");
    await dialog.getByRole("button", { name: "Drain" }).click();
    await expect(card(page, "Drain of broker 3")).toContainText("running");
    await expect(rows(page, "reassignments").first()).toContainText("stock-");
    return line;
  };
  await page.goto(`${nodes.url}/brokers/3`);
  await drain();
  await expect.poll(throttle).toContain("1024");
  await (await open(page, "Cancel reassignments")).getByRole("button", { name: "Cancel all reassignments" }).click();
  await expect(card(page, "Drain of broker 3")).toContainText(/incomplete.*has not moved/);
  await expect.poll(throttle).toContain("Nothing is throttled");

  const line = await drain();
  await page.goto(`${nodes.url}/brokers`);
  await expect(rows(page, "brokers").nth(2)).toContainText(/cordoned.*zone-3/);
  await expect(rows(page, "members")).toHaveCount(3);
  await inspect(page, "brokers");
  await page.goto("about:blank");
  await speedUp(nodes);
  await expect.poll(throttle).toContain("Nothing is throttled");
  await expect.poll(() => nodes.shell(line)).toContain("No partition moves.");
  await page.goto(`${nodes.url}/brokers/3`);
  await expect(card(page, "Drain of broker 3")).toContainText(/done.*Moved 2 of 2 partitions/);
  await expect(page.locator(".figures")).toContainText("Replicas0");
});

test("the overview removes the throttle that a stopped console has left", async ({ page, request, nodes }) => {
  test.slow();
  await createTopic(nodes, "left", "--assignment 3");
  await nodes.shell("head -c 24M /dev/zero | base64 -w 100000 | headwater produce left -X compression.type=none");
  const throttle = (): Promise<string> => nodes.shell("headwater partition throttle");
  const other = await startConsole(nodes.parts);
  try {
    await expect(await request.post(`${other.url}/api/drain.start`, { data: { broker: 3, throttle_kib: 1 } })).toBeOK();
  } finally {
    await other.stop();
  }
  expect(await (await request.post(`${nodes.url}/api/moves.unthrottle`, { data: {} })).text()).toContain("Partitions are moving");
  await expect.poll(throttle).toContain("1024");

  await speedUp(nodes);
  await page.goto(nodes.url);
  await expect(health(page)).toContainText("throttled although nothing moves");
  await inspect(page, "overview-throttled");
  const dialog = await open(page, "Remove the throttle");
  const line = await commandOf(dialog);
  await dialog.getByRole("button", { name: "Remove", exact: true }).click();
  await expect(health(page)).not.toContainText("throttled");
  await expect.poll(throttle).toContain("Nothing is throttled");
  await nodes.shell(line);
});

test("troubles appear with their fixes: a hanging transaction, a dead node, a dead cluster", async ({ page, nodes }) => {
  test.slow();
  await nodes.shell("headwater topic create ledger --assignment 1:2:3");
  await expect(() => Promise.any([1, 2, 3].map((id) => hang(nodes.port(id), "ledger", 777)))).toPass();
  await page.goto(`${nodes.url}/transactions`);
  await expect(rows(page, "hanging transactions")).toHaveText([/ledger-0.*777/]);
  await inspect(page, "hanging");
  expect(await nodes.shell(await commandOf(card(page, "Hanging")))).toContain("aborted");
  await page.reload();
  await expect(page.getByText("no hanging transactions")).toBeVisible();

  await nodes.killNode(3);
  await page.goto(nodes.url);
  await expect(health(page)).toContainText("The cluster is not healthy.");
  const finding = health(page).getByRole("listitem").filter({ hasText: "brokers that are down: broker 3" });
  await expect(async () => {
    const { findings } = JSON.parse(await nodes.shell("headwater cluster health --output json || true")) as { findings: { kind: string; remedy: string }[] };
    const remedy = findings.find((it) => it.kind === "broker_down")?.remedy ?? "";
    expect(remedy).toContain("`headwater cluster drain 3`");
    expect(await finding.textContent()).toContain(remedy.replaceAll("`", ""));
  }).toPass();
  await expect(page.locator(".figures")).toContainText("2 of 3");
  await inspect(page, "overview-trouble");

  await Promise.all([1, 2].map(nodes.killNode));
  await expect(health(page)).toContainText("The console cannot reach the cluster.");
  await inspect(page, "overview-down");
  [1, 2, 3].forEach(nodes.startNode);
  await expect(health(page)).toContainText("The cluster is healthy.", { timeout: 120_000 });
});
