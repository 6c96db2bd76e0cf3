// The SQL page.
import type { Page } from "@playwright/test";
import { allowReader, commandOf, expect, inspect, logIn, searchList, test } from "./fixtures";
import type { Platform } from "./platform";

const sql = (platform: Platform, text: string): Promise<string> => platform.shell(`headwater sql --timeout 2m <<'EOF'\n${text}\nEOF`);
const editor = (page: Page) => page.getByRole("textbox", { name: "Statements" });
const rows = (page: Page) => page.getByRole("table", { name: "rows" }).locator("tbody tr");
const stream = (name: string, columns: string): string => `CREATE STREAM ${name} (${columns}) WITH (kafka_topic='${name}', value_format='JSON', partitions=1);`;

async function run(page: Page, text: string): Promise<void> {
  await editor(page).fill(text);
  await page.keyboard.press("Control+Enter");
}

test("statements run in order, keep their digits, and name the place of an error", async ({ page, demo }) => {
  const script = `${stream("digits", "n BIGINT, d DECIMAL(30, 2), t STRING")}
INSERT INTO digits VALUES (9007199254740993, 1234567890123456789012.50, '<img src=x onerror=alert(1)>');
SELECT * FROM digits;`;
  await page.goto(`${demo.url}/sql?text=${encodeURIComponent(script)}`);
  await expect(editor(page)).toContainText("9007199254740993");
  await searchList(page, "the catalogue", "ORDERS");
  await expect(page.getByRole("region", { name: "Catalog" })).toContainText("ORDERS");
  await expect(page.getByText("No results yet")).toBeVisible();
  expect(await sql(demo, "SHOW STREAMS;")).not.toContain("DIGITS");
  await page.getByRole("button", { name: "Run", exact: true }).click();
  await expect(rows(page).locator("td")).toHaveText(["9007199254740993", "1234567890123456789012.50", "<img src=x onerror=alert(1)>"]);
  await inspect(page, "sql-script");

  await run(page, "SHOW STREAMS;\n  SELECT nothing FROM digits;\nINSERT INTO digits (n) VALUES (2);");
  await expect(page.getByRole("alert")).toContainText("NOTHING");
  await expect(rows(page).filter({ hasText: "DIGITS" })).toHaveCount(1);
  await page.getByRole("button", { name: "Go to line 2, column 10" }).click();
  await page.keyboard.type("x");
  await expect(editor(page)).toContainText("SELECT xnothing");

  await editor(page).fill("SELECT COUNT(*) AS n, t FROM digits WHERE t <> '$HOME' GROUP BY t;");
  expect(await demo.shell(await commandOf(page.locator(".command")))).toMatch(/^1 +<img/m);

  await run(page, "DROP STREAM digits DELETE TOPIC;");
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("button", { name: "Run" })).toBeDisabled();
  expect(await sql(demo, "SHOW STREAMS;")).toContain("DIGITS");
  await dialog.getByLabel("Type the name").fill("DIGITS");
  await dialog.getByRole("button", { name: "Run" }).click();
  await expect(page.getByRole("region", { name: "Results" })).toContainText("Done");
  expect(await sql(demo, "SHOW STREAMS;")).not.toContain("DIGITS");
});

test("the editor completes, and a live table updates by key until it is stopped or left", async ({ page, demo }) => {
  const pushes = async (): Promise<number> => (await sql(demo, "SHOW QUERIES;")).match(/PUSH/g)?.length ?? 0;
  await page.goto(`${demo.url}/sql`);
  const catalogue = page.getByRole("region", { name: "Catalog" });
  await searchList(page, "the catalogue", "REVENUE_BY_PRODUCT");
  await catalogue.locator("summary", { hasText: /^REVENUE_BY_PRODUCT/ }).click();
  await editor(page).pressSequentially("select quanti");
  // The list of functions may come late, and that closes the completions.
  await expect(async () => {
    await page.keyboard.press("Control+Space");
    await expect(page.getByRole("option", { name: /QUANTITY/ })).toBeVisible({ timeout: 5000 });
  }).toPass();
  await page.keyboard.press("Escape");
  await page.keyboard.press("Tab");
  await expect(page.getByRole("button", { name: "Run", exact: true })).toBeFocused();

  await catalogue.getByRole("button", { name: "Follow" }).click();
  await page.getByRole("button", { name: "Run selection" }).click();
  await expect(page.getByText(/rows by PRODUCT, after [\d,]{2,} changes/)).toBeVisible();
  expect(await rows(page).count()).toBeLessThanOrEqual(6);
  expect(await pushes()).toBe(1);
  await inspect(page, "sql-live");
  await page.getByRole("button", { name: "Stop" }).click();
  await expect.poll(pushes).toBe(0);

  await page.getByLabel("Read from").selectOption("latest");
  await run(page, "SELECT * FROM orders WHERE quantity < 0 EMIT CHANGES;");
  await expect(page.getByText("Waiting for records")).toBeVisible();
  expect(await pushes()).toBe(1);
  await page.getByRole("link", { name: "Schemas" }).click();
  await expect.poll(pushes).toBe(0);
});

test("a text that has not run is still there after a look at another page", async ({ page, demo }) => {
  await page.goto(`${demo.url}/sql`);
  await editor(page).fill("SELECT 'unsent'");
  await expect(page.locator(".command")).toContainText("unsent");
  await page.getByRole("link", { name: "Topics", exact: true }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Topics");
  await page.goBack();
  await expect(editor(page)).toHaveText("SELECT 'unsent'");
  expect(page.url()).not.toContain("unsent");
});

test("many rows and large cells are bounded", async ({ page, demo }) => {
  await sql(demo, `${stream("flood", "n INT")} INSERT INTO flood VALUES (1);`);
  await page.goto(`${demo.url}/sql`);
  await run(page, "SELECT EXPLODE(GENERATE_SERIES(1, 60)) AS n FROM flood EMIT CHANGES;");
  await page.getByRole("button", { name: "Next" }).click();
  await expect(rows(page)).toHaveCount(10);
  await run(page, "SELECT EXPLODE(GENERATE_SERIES(1, 30000)) AS n FROM flood EMIT CHANGES;");
  await expect(page.getByText("The newest 1,000 of 30,000 rows")).toBeVisible();
  await expect(rows(page).first()).toHaveText("30000");
  await run(page, "SELECT RPAD('é', 1000000, 'x') AS wide FROM flood EMIT CHANGES LIMIT 1;");
  await rows(page).locator("summary").click();
  await expect(rows(page)).toContainText("(1000001 bytes in all)");
  await run(page, "PRINT flood FROM BEGINNING LIMIT 1;");
  await expect(rows(page).first()).toContainText('{"N":1}');

  await run(page, "DEFINE password = 'hunter2'; SHOW VARIABLES;");
  await expect(rows(page)).toContainText("hunter2");
  expect(page.url() + (await commandOf(page.locator(".command")))).not.toContain("hunter2");
});

test("a read-only console runs only statements that change nothing", async ({ page, demo, readOnly }) => {
  await page.goto(`${readOnly.url}/sql`);
  await run(page, `SHOW STREAMS; ${stream("unwanted", "n INT")}`);
  await expect(page.getByRole("alert")).toContainText("read-only");
  await run(page, "SHOW STREAMS; ALTER SYSTEM 'a' = 'b';");
  await expect(page.getByRole("button", { name: /Go to line 1/ })).toBeVisible();
  await expect(rows(page)).toHaveCount(0);
  await run(page, "DEFINE s = 'orders'; SELECT product FROM ${s} LIMIT 1;");
  await expect(rows(page)).toHaveCount(1);
  expect(await sql(demo, "SHOW STREAMS;")).not.toContain("UNWANTED");
});

test("the user's ACLs on the topic decide each statement", async ({ page, secured }) => {
  await sql(secured, stream("guarded_by_sql", "n INT"));
  await allowReader(page, secured, "describe topic guarded_by_sql", "sql.catalogue", "GUARDED_BY_SQL");
  await logIn(page, secured, "nobody", "/sql");
  expect(await (await page.request.post(`${secured.url}/api/sql.catalogue`, { data: {} })).json()).toEqual({ sources: [], queries: [] });
  await logIn(page, secured, "reader", "/sql");
  for (const text of ["SELECT * FROM guarded_by_sql;", "PRINT guarded_by_sql;", "DROP STREAM guarded_by_sql;"]) {
    await run(page, "DESCRIBE guarded_by_sql;");
    await expect(rows(page)).toContainText("INTEGER");
    await run(page, text);
    if (text.startsWith("DROP")) {
      await page.getByRole("dialog").getByLabel("Type the name").fill("GUARDED_BY_SQL");
      await page.getByRole("dialog").getByRole("button", { name: "Run" }).click();
    }
    await expect(page.getByRole("alert")).toContainText("lacks the permission");
  }
  expect(await sql(secured, "SHOW STREAMS;")).toContain("GUARDED_BY_SQL");
  await secured.shell("headwater acl remove User:reader describe topic guarded_by_sql");
});
