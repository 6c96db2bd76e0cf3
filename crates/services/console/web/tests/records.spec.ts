// Reading, filtering, downloading and producing records.
import { once } from "node:events";
import { createWriteStream, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import type { RecordQuery } from "../src/types";
import { commandOf, createTopic, expect, inspect, logIn, open, test } from "./fixtures";
import { type Platform, startConsole } from "./platform";
import { SLOW, downloadUrl, downloaded, fill, post, query, read, readAll, rowsOf, search } from "./records";

const LONG = "9007199254740993";
const HTML = "<img src=x onerror=alert(1)>";
const BEGAN = Date.now() - 600_000;

const numbered = (count: number, record: (index: number) => object): object[] => Array.from({ length: count }, (_, index) => record(index));
const keys = async (platform: Platform, input: RecordQuery): Promise<string> => (await readAll(platform, input)).map((it) => it.key?.text).join(" ");

test("the page reads from each place, filters, and opens a record @kafka", async ({ page, demo }) => {
  const order = (index: number): object => ({
    ...{ key: `order-${index}`, partition: index % 3, timestamp: BEGAN + index * 1000, headers: { source: "web", [HTML]: HTML, none: null } },
    value: `{"id":${LONG},"n":${index},"paid":true,"note":"${HTML}","address":{"city":"${index % 40 ? "Oslo" : "Bergen"}"},"tags":["a","b"]}`,
  });
  const odd = [{ key: "gone", value: null }, { key: "", value: "" }, { value: { hex: "00000fffff01" } }];
  await fill(demo, "rec-read", [...numbered(120, order), ...odd.map((it, index) => ({ ...it, partition: 0, timestamp: BEGAN + 200_000 + index }))], "-p 3");
  const rows = rowsOf(page);
  await page.goto(`${demo.url}/topics/rec-read`);
  await expect(rows).toHaveCount(50);
  await expect(rows.nth(0)).toContainText(/null\s*not decoded 00 00 0f ff ff 01/);
  await expect(rows.nth(1)).toContainText(/empty\s*empty/);
  await expect(rows.nth(2)).toContainText(/gone\s*tombstone/);
  await expect(rows.nth(3)).toContainText("order-119");
  await inspect(page, "records");
  await page.getByRole("button", { name: "Older records" }).click();
  await expect(rows.first()).toContainText("order-72");
  await page.getByRole("button", { name: "Options" }).click();
  await page.getByLabel("Text to find").fill("order-119");
  await page.getByLabel("Key decoder").selectOption("text");
  await expect(rows).toHaveText([/order-119/]);
  await page.getByLabel("Key decoder").selectOption("detect");
  await page.goto(`${demo.url}/topics/rec-read`);
  await page.getByLabel("Show").selectOption("oldest");
  await expect(rows.first()).toContainText("order-0");
  await page.getByLabel("Show").selectOption("offset");
  await page.getByLabel("Partition", { exact: true }).selectOption("1");
  await search(page, "Offset", "38");
  await expect(rows).toHaveText([/order-115/, /order-118/]);
  await page.goto(`${demo.url}/topics/rec-read?from=time&at=${BEGAN + 100_000}`);
  await expect(rows).toHaveCount(23);
  const timeField = page.getByLabel(/^Time \(/);
  const shownTime = await timeField.inputValue();
  await timeField.fill("2030-02-31 10:00");
  await timeField.press("Enter");
  await expect(page.getByText("Enter a date that exists")).toBeVisible();
  await timeField.fill(shownTime);

  await search(page, "Text to find", "order-11");
  await expect(rows).toHaveCount(10);
  await page.goto(`${demo.url}/topics/rec-read?by=sql`);
  await search(page, "Condition", "n > ");
  await expect(page.getByRole("alert")).toContainText("Invalid condition: line 1");
  await search(page, "Condition", "address->town = 'Bergen'");
  await expect(page.getByText("No record that was read has ADDRESS->TOWN")).toBeVisible();
  await search(page, "Condition", "address->city = 'Bergen' AND n > 0");
  await expect(rows).toHaveText([/order-80/, /order-40/]);
  await expect(page.getByText("123 records read")).toContainText("100%");
  await expect(page.getByText("could not evaluate 2 of the records")).toBeVisible();
  await page.getByRole("button", { name: "Options" }).click();
  await inspect(page, "records-filter");
  const lines = await downloaded(page, page.getByRole("link", { name: "JSON lines" }));
  expect(lines.trim().split("\n")).toEqual([expect.stringContaining(`"value":{"id":${LONG},`), expect.stringContaining(LONG)]);

  await rows.first().getByRole("link").press("Enter");
  await page.reload();
  const dialog = page.getByRole("dialog", { name: "Offset 26 of partition 2" });
  await expect(dialog.getByRole("region", { name: "Value" }).locator("pre")).toContainText(`"id": ${LONG},`);
  await expect(dialog.getByRole("definition")).toHaveText(["web", HTML, "null"]);
  await inspect(page, "records-detail");
  await dialog.getByRole("button", { name: "Close" }).click();
  await page.getByRole("button", { name: "Options" }).click();
  await search(page, "Condition", "key = 'order-7'");
  await page.getByLabel("Value decoder").selectOption("hex");
  await expect(rows).toHaveText([/hex 7b 22 69 64/]);
  await page.goto(`${demo.url}/topics/rec-read?record=0-999`);
  await expect(page.getByRole("alert")).toContainText("There is no record at this offset");
  expect(await demo.shell("headwater group list")).not.toContain("rec-read");
});

test("pages neither repeat nor miss a record, whatever the timestamps are @kafka", async ({ demo }) => {
  const record = (index: number): object => ({ key: `${index}`, value: index % 3 ? "hay" : "needle", partition: index < 300 ? index % 70 : 0, timestamp: BEGAN + ((index * 7919) % 101) });
  await fill(demo, "rec-pages", numbered(500, record), "-p 71");
  for (const start of ["newest", "oldest"] as const) {
    for (const filter of [null, { text: "needle" }]) {
      const rows = await readAll(demo, query("rec-pages", { start, filter }));
      const wanted = [...Array(500).keys()].filter((index) => !filter || index % 3 === 0);
      expect(rows.map((it) => Number(it.key?.text)).sort((a, b) => a - b)).toEqual(wanted);
      const offsets = rows.filter((it) => it.partition === 0).map((it) => Number(it.offset));
      expect(offsets).toEqual(offsets.toSorted((a, b) => (start === "oldest" ? a - b : b - a)));
    }
  }
});

test("matches that a later round pushes off a page come on the next @kafka", async ({ demo }) => {
  // The first round meets only the matches of partition 1. The second meets a page of better ones in partition 0.
  const isMatch = (partition: number, at: number): boolean => (partition === 1 ? at < 5 || at >= 4195 : at >= 2070 && at < 2130);
  for (const [start, sign] of [["oldest", 1], ["newest", -1]] as const) {
    const record = (index: number): object => {
      const partition = index % 2;
      return { partition, key: `${index}`, value: isMatch(partition, index >> 1) ? "needle" : "hay", timestamp: BEGAN + sign * partition };
    };
    await fill(demo, `rec-${start}`, numbered(8400, record), "-p 2");
    const rows = await readAll(demo, query(`rec-${start}`, { start, filter: { text: "needle" } }));
    expect(rows.map((it) => Number(it.key?.text)).sort((a, b) => a - b)).toEqual([...Array(8400).keys()].filter((it) => isMatch(it % 2, it >> 1)));
  }
});

test("a reading ends on empty, transactional and compacted topics @kafka", async ({ demo }) => {
  for (const topic of ["rec-empty", "rec-txn"]) await createTopic(demo, topic, "-p 1");
  await createTopic(demo, "rec-compact", "-p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0");
  await demo.shell(`mkfifo rec-pipe
    seq 500 | headwater produce rec-compact -k old
    printf 'a:1\\nb:2\\n' | headwater produce rec-txn -K : --transactional-id rec-txn --transaction-records 1`);
  expect(await read(demo, query("rec-empty", { start: "newest" }))).toMatchObject({ rows: [], next: null });
  expect(await keys(demo, query("rec-txn", { start: { time: String(Date.now() + 3_600_000) } }))).toBe("");

  const aborted = demo.shell("! headwater produce rec-txn --json-lines --transactional-id rec-txn < rec-pipe");
  const pipe = createWriteStream(join(demo.folder, "rec-pipe"));
  pipe.write('{"key":"open"}\n');
  await expect.poll(() => keys(demo, query("rec-txn", { is_committed_only: false }))).toBe("a b open");
  expect(await read(demo, query("rec-txn"))).toMatchObject({ rows: { length: 2 }, is_held_back: true });
  pipe.end("This line aborts the transaction.\n");
  await aborted;
  await expect.poll(async () => (await read(demo, query("rec-txn"))).is_held_back).toBe(false);
  expect(await keys(demo, query("rec-txn", { start: "newest" }))).toBe("b a");
  expect(await keys(demo, query("rec-txn"))).toBe("a b");

  await demo.shell("echo 1 | headwater produce rec-compact -k new");
  await expect.poll(() => keys(demo, query("rec-compact")), { timeout: 180_000, intervals: [500] }).toBe("old new");
  expect(await keys(demo, query("rec-compact", { start: "newest" }))).toBe("new old");
  expect((await post(demo, "records/one", query("rec-compact", { cursor: "0:7-8" }))).status).toBe(404);
});

test("a condition means what it means in the SQL server @kafka", async ({ demo }) => {
  await fill(demo, "rec-sql", [
    { key: "a", value: `{"id":${LONG},"n":5,"Name":"Ann","tags":["x"],"items":[{"sku":"p","n":1},{"sku":"q","n":2.5}],"offset":9}`, headers: { "trace-id": "7" }, timestamp: BEGAN },
    { key: "b", value: '{"id":9007199254740992,"n":"7","name":null,"tags":[],"items":[]}' },
    { key: "42", value: ' { "a\\"}" : [ "\\\\", { }, "],:" ], "n" : 2.5, "p\\u0061id": true, "big": 18446744073709551615 } ' },
    { key: "gone", value: null },
  ]);
  const cases = {
    [`id = ${LONG}`]: "a",
    "n * 2 > 9": "a b",
    "n + id + n + id + n > 0": "a b",
    "n BETWEEN 2 AND 3 OR UCASE(name) LIKE 'A%'": "a 42",
    "name IS NULL AND value IS NOT NULL": "b 42",
    "`Name` = 'Ann' AND `name` IS NULL": "a",
    "paid": "42",
    "big > 18446744073709551614.0": "42",
    "ARRAY_CONTAINS(tags, 'x')": "a",
    "items[2]->sku = 'q'": "a",
    "ARRAY_LENGTH(FILTER(items, it => it->n > 2)) = 1": "a",
    "headers['trace-id'] = '7' AND value->offset = 9 AND offset = 0 AND partition = 0": "a",
    "key = 42": "42",
    "key IN ('a', 'gone')": "a gone",
    "value LIKE '%big%'": "42",
    [`timestamp <= '${new Date(BEGAN).toISOString()}'`]: "a",
  };
  for (const [sql, wanted] of Object.entries(cases)) expect.soft(await keys(demo, query("rec-sql", { filter: { sql } })), sql).toBe(wanted);
  expect((await read(demo, query("rec-sql", { filter: { sql: "name > 3" } }))).tally).toMatchObject({ unjudged: 1, reason: "Partition 0, offset 0: NAME is not a number" });
  for (const sql of ["n = NULL", "ucas(name) = 'A'", "offset = 'x'", "offset + 1", "(".repeat(500)]) {
    await expect(read(demo, query("rec-sql", { filter: { sql } })), sql).rejects.toThrow("Invalid condition");
  }
  expect(await keys(demo, query("rec-sql", { filter: { text: "trace-" } }))).toBe("a");
  await expect(read(demo, query("rec-sql", { cursor: "0:x" }))).rejects.toThrow("invalid offsets");
  await expect(read(demo, query("rec-sql", { partition: 5 }))).rejects.toThrow("no partition 5");

  const odd = {
    twice: '{"n":1,"n":2}', second: '{"N":2,"n":1}', escaped: '{"\\ud800":0,"\\u006e":1}', deep: `{"a":${"[".repeat(99)}${"]".repeat(99)},"n":1}`,
    sharp: '{"maß":1}', cut: '{"n":1,"a":[}', trailed: '{"n":1}x', zero: '{"n":1,"a":01}',
  };
  await fill(demo, "rec-odd", Object.entries(odd).map(([key, value]) => ({ key, value })));
  const either = query("rec-odd", { filter: { sql: "n = 1 OR mass = 1" } });
  expect(await keys(demo, either)).toBe("twice escaped deep sharp");
  expect((await read(demo, either)).tally.unjudged).toBe(3);
});

test("a filter does not misread bytes, numbers or escaped letters @kafka", async ({ demo }) => {
  await fill(demo, "rec-kinds", [
    { key: { hex: "00000042" }, value: '{"total":20,"limit":"100","all":[20],"created":1735689600000,"city":"Troms\\u00f8 \\ud83d\\ude00"}', headers: { n: { hex: "00000042" } } },
    { key: "42", value: '{"total":200.5,"limit":"100","all":[200],"created":1600000000000,"city":"Troms\\u00F8 \\uD83D\\uDE00"}', headers: { n: "42" } },
    { key: "raw", value: '{"city":"Tromsø 😀"}' },
  ]);
  const [bytes, number] = ["holds bytes, which are not a number. Compare it with", "Compare it with a number without quotes"];
  const cases: [sql: string, matches: string, unjudged: number, reason?: string][] = [
    ["key = 42", "42", 2, bytes],
    ["key IN (42, 66)", "42", 1, bytes],
    ["CAST(key AS INT) = 42", "42", 2, bytes],
    ["headers['n'] = 42", "42", 1, bytes],
    ["key = '00000042' AND headers['n'] LIKE '00%'", "00000042", 0],
    ["total > '100'", "", 2, number],
    ["total BETWEEN '100' AND '300'", "", 2, number],
    ["COALESCE(total, created) > '100'", "", 2, number],
    ["ARRAY_LENGTH(FILTER(value['all'], it => it > '100')) > 0", "", 2, "a number without quotes"],
    ["created > '2024-01-01'", "", 2, "FROM_UNIXTIME(CREATED) > '2024-01-01'"],
    ["FROM_UNIXTIME(created) > '2024-01-01'", "00000042", 0],
    ["total > value['limit']", "42", 0],
    ["total = '20' AND SUBSTRING(created, 1, 2) > '16'", "00000042", 0],
  ];
  for (const [sql, matches, unjudged, reason] of cases) {
    const { rows, tally } = await read(demo, query("rec-kinds", { filter: { sql } }));
    const found = [rows.map((it) => it.key?.text).join(" "), tally.unjudged, tally.reason];
    expect.soft(found, sql).toEqual([matches, unjudged, reason ? expect.stringContaining(reason) : null]);
  }
  for (const text of ["Tromsø", '"Tromsø 😀"']) expect(await keys(demo, query("rec-kinds", { filter: { text } }))).toBe("00000042 42 raw");
  expect(await keys(demo, query("rec-kinds", { filter: { text: "Tromsö" } }))).toBe("");
});

test("schemas decode records, and a registry that is away is named", async ({ page, demo }) => {
  const price = '{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}';
  const schemas = {
    avsc: `{"type":"record","name":"Sale","fields":[{"name":"id","type":"long"},{"name":"city","type":"string"},${price}]}`,
    proto: 'syntax = "proto3"; message Sale { int64 id = 1; string city = 2; string price = 3; }',
    json: '{"type":"object","properties":{"id":{"type":"integer"}}}',
  };
  await fill(demo, "rec-schemas", [{ key: "plain", value: `{"pad":"${"x".repeat(100_000)}"}` }]);
  for (const [kind, schema] of Object.entries(schemas)) {
    await demo.shell(`echo '${schema}' > sale.${kind}; headwater schema register rec/${kind} sale.${kind}`);
    const id = await (await post(demo, "records/schema-id", { topic: "rec-schemas", subject: `rec/${kind}` })).text();
    await demo.shell(`echo '{"id":${LONG},"city":"Oslo","price":"12.50"}' | headwater produce rec-schemas -k ${kind} --value-schema-id ${id}`);
    // With the id 1, these bytes are the 64-bit number 20,000,000.
    const hex = `00${Number(id).toString(16).padStart(8, "0")}312d00`;
    await fill(demo, `rec-guess-${kind}`, [{ key: { hex }, value: { hex } }]);
    expect((await read(demo, query(`rec-guess-${kind}`))).rows).toMatchObject([{ key: { text: hex, problem: null }, value: { problem: expect.any(String) } }]);
  }
  for (const filter of [{ text: LONG }, { sql: `id = ${LONG} AND city = 'Oslo' AND price > 9` }]) {
    expect(await keys(demo, query("rec-schemas", { filter }))).toBe("avsc proto json");
  }

  await page.goto(`${demo.url}/topics/rec-schemas?record=0-2`);
  await expect(page.getByRole("region", { name: "Value" })).toContainText("Protobuf");
  await page.getByRole("button", { name: "Produce again" }).click();
  const dialog = page.getByRole("dialog", { name: "Produce again" });
  await demo.shell(await commandOf(dialog));
  await dialog.getByRole("button", { name: "Produce", exact: true }).click();
  await expect(rowsOf(page)).toHaveCount(6);
  await page.getByRole("button", { name: "Close" }).click();
  const form = await open(page, "Produce");
  await form.getByLabel("Value format").selectOption("schema");
  await form.getByLabel("Value subject").selectOption("rec/avsc");
  // The form fills in a sample. If that arrived during fill(), the field would hold both texts.
  await expect(form.getByLabel("Value", { exact: true })).toHaveValue(/"city"/);
  await form.getByLabel("Value", { exact: true }).fill('{"id":"x"}');
  await form.getByRole("button", { name: "Produce" }).click();
  await expect(form.getByRole("alert")).toContainText("The value does not match its schema");
  await form.getByLabel("Value", { exact: true }).fill(`{"id":${LONG},"city":"Oslo","price":"12.50"}`);
  await form.getByRole("button", { name: "Produce" }).click();
  await expect(form).toBeHidden();
  const values = (await demo.shell("headwater consume rec-schemas -e -o json")).trim().split("\n").map((it) => JSON.parse(it).value.hex);
  expect(values.slice(4)).toEqual([values[2], values[2], values[1]]);
  expect(await demo.shell("headwater schema list")).not.toContain("rec-schemas");
  await demo.shell("headwater schema register rec-schemas-value sale.avsc");
  await expect((await open(page, "Produce")).getByLabel("Value subject")).toHaveValue("rec-schemas-value");

  const away = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(away, "listening");
  const alone = await startConsole({ broker: demo.parts.broker ?? "", registry: `http://127.0.0.1:${(away.address() as AddressInfo).port}` });
  try {
    await Promise.all([
      expect(read(alone, query("rec-schemas")).then((it) => it.rows[1]?.value)).resolves.toMatchObject({ format: "hex", problem: expect.stringContaining("cannot be reached") }),
      expect(read(alone, query("rec-schemas", { filter: { text: "Bergen" } }))).rejects.toThrow("cannot be reached"),
      fetch(downloadUrl(alone, "jsonl", query("rec-schemas"))).then(async (broken) => {
        expect(broken.status).toBe(200);
        await expect(broken.text()).rejects.toThrow();
      }),
    ]);
  } finally {
    await alone.stop();
    away.close();
  }
});

test("CSV has no formulas, and tells null from empty @kafka", async ({ demo }) => {
  const records = [{ key: "=1+1", value: ' @SUM("a",\n1)' }, { key: "", value: null }, { key: `-${LONG}`, value: { hex: "ff00" }, headers: { a: "+1" } }];
  await fill(demo, "rec-csv", records.map((it) => ({ ...it, timestamp: BEGAN })));
  expect((await (await fetch(downloadUrl(demo, "csv", query("rec-csv")))).text()).split("\r\n")).toEqual([
    "partition,offset,timestamp,key,value,headers,error",
    `0,0,${BEGAN},"'=1+1","' @SUM(""a"",\n1)",,`,
    `0,1,${BEGAN},"",,,`,
    `0,2,${BEGAN},"-${LONG}","0xff00","[[""a"",""+1""]]",`,
    "",
  ]);
  const lines = await (await fetch(downloadUrl(demo, "jsonl", query("rec-csv")))).text();
  expect(lines).toBe(await demo.shell("headwater consume rec-csv -e -o json"));
});

test("a record of 10 MB is cut on the page, and whole in a download @kafka", async ({ page, demo }) => {
  const value = JSON.stringify(Array.from({ length: 1_400_000 }, (_, index) => index));
  writeFileSync(join(demo.folder, "rec-large"), value);
  await createTopic(demo, "rec-large", "-p 1 -c max.message.bytes=12000000");
  await demo.shell("headwater produce rec-large --whole-files rec-large -X max.request.size=12000000");
  await page.goto(`${demo.url}/topics/rec-large`);
  await rowsOf(page).getByText("[0,1,2,").click();
  const part = page.getByRole("region", { name: "Value" });
  await expect(part).toContainText("This value is truncated");
  expect(await page.evaluate(() => document.body.textContent.length)).toBeLessThan(500_000);
  await expect(page.getByRole("button", { name: "Produce again" })).toHaveCount(0);
  expect((await downloaded(page, part.getByRole("link", { name: "Download raw bytes" }))) === value).toBe(true);
  expect((await downloaded(page, page.getByRole("link", { name: "Download as JSON" }))).includes(value)).toBe(true);
});

test("the live view pauses and skips ahead, and a filter can be cancelled @kafka", async ({ page, demo }) => {
  await fill(demo, "rec-live", [{ value: "before" }], "-p 2");
  const rows = rowsOf(page);
  await page.goto(`${demo.url}/topics/rec-live?from=live`);
  await expect(page.getByText("Waiting for new records")).toBeVisible();
  await demo.shell("echo first | headwater produce rec-live");
  await expect(rows).toHaveText([/first/]);
  await page.getByRole("button", { name: "Pause" }).click();
  await demo.shell("echo second | headwater produce rec-live");
  await expect(page.getByText("1 more since the pause")).toBeVisible();
  await expect(rows).toHaveCount(1);
  await inspect(page, "records-live");
  await page.getByRole("button", { name: "Resume" }).click();
  await expect(rows).toHaveText([/second/, /first/]);
  await demo.shell("headwater perf produce rec-live -n 200000 -s 20 --rate 100000");
  const accounted = async (): Promise<number> =>
    ((await page.getByText(/received · about .* skipped/).innerText()).replaceAll(",", "").match(/\d+/g) ?? []).reduce((sum, it) => sum + Number(it), 0);
  await expect.poll(accounted).toBe(200_002);
  await expect(rows).toHaveCount(100);

  // This condition is slow, so the filter still runs at the click.
  await page.goto(`${demo.url}/topics/rec-live?${new URLSearchParams({ by: "sql", filter: SLOW })}`);
  await expect(page.getByText(/records read/)).toBeVisible();
  await page.getByRole("button", { name: "Cancel" }).click();
  await expect(page.getByText("Cancelled")).toBeVisible();

  // The cancelled filter has given its place back, so all 16 are free, and no more.
  const views = new AbortController();
  const live = (): Promise<Response> => post(demo, "records/live", query("rec-live"), views.signal);
  const held: Response[] = [];
  while (held.length < 16) await expect.poll(async () => live().then((it) => it.ok && held.push(it))).toBeTruthy();
  expect(await (await live()).text()).toContain("already runs 16");
  expect((await read(demo, query("rec-live"))).rows).toHaveLength(50);
  views.abort();
});

test("Produce writes what its command writes @kafka", async ({ page, demo, readOnly }) => {
  await createTopic(demo, "rec-write", "-p 2");
  await page.goto(`${demo.url}/topics/rec-write`);
  await expect(page.getByText("No records", { exact: true })).toBeVisible();
  const dialog = await open(page, "Produce");
  const submit = dialog.getByRole("button", { name: "Produce" });
  await dialog.getByLabel("Key format").selectOption("hex");
  await dialog.getByLabel("Key", { exact: true }).fill("ff 01");
  await dialog.getByLabel("Value format").selectOption("json");
  await dialog.getByLabel("Value", { exact: true }).fill("{");
  await expect(submit).toBeDisabled();
  const value = `{"id": ${LONG},\n"note": "it's $(id) ${HTML}"}`;
  await dialog.getByLabel("Value", { exact: true }).fill(value);
  await dialog.getByRole("button", { name: "Add a header" }).click();
  await dialog.getByLabel("Header name").fill("a=b");
  await dialog.getByLabel("Header value").fill("c");
  await dialog.getByLabel("Partition").selectOption("1");
  await inspect(page, "records-produce");
  await demo.shell(await commandOf(dialog));
  await submit.click();
  await expect(rowsOf(page)).toHaveCount(2);
  await rowsOf(page).first().getByRole("link").click();
  await page.getByRole("button", { name: "Produce again" }).click();
  const again = page.getByRole("dialog", { name: "Produce again" });
  await again.getByLabel("Value format").selectOption("null");
  await again.getByRole("button", { name: "Produce", exact: true }).click();
  await expect(again).toBeHidden();
  const record = { partition: 1, key: { hex: "ff01" }, value, headers: [["a=b", "c"]] };
  const written = (await demo.shell("headwater consume rec-write -e -o json")).trim().split("\n").map((it) => JSON.parse(it));
  expect(written).toMatchObject([record, record, { ...record, value: null }]);

  await page.goto(`${readOnly.url}/topics/rec-write?record=1-0`);
  await expect(page.getByRole("link", { name: "Download as JSON" })).toBeVisible();
  await expect(page.getByText(/^Produce/)).toHaveCount(0);
  expect((await post(readOnly, "records/produce", { topic: "rec-write", partition: null, key: null, value: null, headers: [] })).status).toBe(403);
});

test("ACLs decide, and a download ends with the login", async ({ page, secured }) => {
  await fill(secured, "rec-secret", [{ value: "hidden" }]);
  await secured.shell("headwater acl add User:reader describe topic rec-secret");
  await expect.poll(() => secured.shell("headwater acl list")).toContain("rec-secret");
  await logIn(page, secured, "reader", "/topics/rec-secret");
  await expect(page.getByRole("alert").filter({ hasText: /TOPIC_AUTHORIZATION_FAILED|not authorized|not allowed/i })).toBeVisible();
  const url = downloadUrl(secured, "jsonl", query("rec-secret"));
  expect((await fetch(url)).status).toBe(401);
  expect((await page.request.get(url)).status()).toBe(403);
  await expect(page.getByRole("button", { name: "Produce" })).toHaveAttribute("title", /WRITE permission on the topic/);
  const produced = await page.request.post(`${secured.url}/api/records/produce`, { data: { topic: "rec-secret", headers: [] } });
  expect([produced.status(), await produced.text()]).toEqual([403, expect.stringContaining("the WRITE permission")]);
  expect(await secured.shell("headwater consume rec-secret -e")).toBe("hidden\n");

  // The download is larger than the buffers between the server and this test.
  await secured.shell("headwater acl add User:reader read topic rec-secret; headwater perf produce rec-secret -n 100 -s 500000");
  await expect.poll(async () => (await page.request.get(downloadUrl(secured, "value", query("rec-secret")))).text()).toBe("hidden");
  const cookie = (await page.context().cookies()).map((it) => `${it.name}=${it.value}`).join("; ");
  const download = await fetch(url, { headers: { cookie } });
  expect(download.status).toBe(200);
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("button", { name: "Log in" })).toBeVisible();
  await expect(download.arrayBuffer()).rejects.toThrow();
});
