// Decoders, columns, saved filters and sample records.
import { createTopic, expect, inspect, open, test } from "./fixtures";
import { downloaded, fill, query, readAll, rowsOf, search } from "./records";

const LONG = "9007199254740993";
const decoders = (key: string, value: string) => ({ formats: { key, value, headers: "detect" } }) as Parameters<typeof query>[1];

test("a decoder shows numbers, UUIDs and MessagePack, and the browser remembers it @kafka", async ({ page, demo }) => {
  const bytes = (size: number, write: (buffer: Buffer) => unknown): string => {
    const buffer = Buffer.alloc(size);
    write(buffer);
    return buffer.toString("hex");
  };
  const uuid = "123e4567-e89b-12d3-a456-426614174000";
  const cases = [
    ["short", bytes(2, (it) => it.writeInt16BE(-2)), "-2"],
    ["integer", bytes(4, (it) => it.writeInt32BE(42)), "42"],
    ["long", bytes(8, (it) => it.writeBigInt64BE(BigInt(LONG))), LONG],
    ["float", bytes(4, (it) => it.writeFloatBE(0.1)), "0.1"],
    ["double", bytes(8, (it) => it.writeDoubleBE(-Infinity)), '"-Infinity"'],
    ["uuid", uuid.replaceAll("-", ""), `"${uuid}"`],
    ["uuid", Buffer.from(uuid).toString("hex"), `"${uuid}"`],
  ] as const;
  await fill(demo, "dec-scalars", [...cases.map(([, hex]) => ({ key: { hex } })), { key: "odd" }]);
  for (const [index, [decoder, , text]] of cases.entries()) {
    const rows = await readAll(demo, query("dec-scalars", decoders(decoder, "detect")));
    expect([rows[index]?.key?.text, rows.at(-1)?.key?.problem]).toEqual([text, expect.stringContaining("but these are 3")]);
  }

  // The first value is {"city":"Oslo","n":7}.
  await fill(demo, "dec-pack", [{ key: { hex: "000000000000002a" }, value: { hex: "82a463697479a44f736c6fa16e07" } }, { key: "short", value: "plain text" }]);
  const rows = rowsOf(page);
  await page.goto(`${demo.url}/topics/dec-pack?from=oldest`);
  await page.getByRole("button", { name: "Options" }).click();
  await page.getByLabel("Key decoder").selectOption("long");
  await page.getByLabel("Value decoder").selectOption("message_pack");
  await expect(rows).toHaveText([/42\s*\{"city":"Oslo","n":7\}/, /not decoded 73 68.*not decoded 70 6c/]);
  await inspect(page, "records-decoders");
  await page.goto(`${demo.url}/topics/dec-pack?by=sql`);
  await expect(page).toHaveURL(/key=long&value=message_pack/);
  await search(page, "Condition", "key = 42 AND city = 'Oslo'");
  await expect(rows).toHaveCount(1);
  expect(JSON.parse(await downloaded(page, page.getByRole("link", { name: "JSON lines" })))).toMatchObject({ key: 42, value: { n: 7 } });

  // The form gets the stored bytes, and the live view has the same decoders.
  await page.goto(`${demo.url}/topics/dec-pack?from=live&record=0-0`);
  await expect(page.getByText("Waiting for new records")).toBeVisible();
  await page.getByRole("button", { name: "Produce again" }).click();
  await page.getByRole("dialog", { name: "Produce again" }).getByRole("button", { name: "Produce", exact: true }).click();
  await expect(rows).toHaveText([/42\s*\{"city":"Oslo","n":7\}/]);
  await page.goto(`${demo.url}/topics/dec-scalars`);
  await expect(rows).toHaveCount(8);
  expect(page.url()).not.toContain("key=");
});

test("uploaded files decode Protobuf, and a broken one affects only itself @kafka", async ({ page, demo }) => {
  await fill(demo, "dec-proto", [{ key: "good", value: { hex: "082a12020807" } }, { key: "bad", value: { hex: "1209" } }]);
  const file = (name: string, text: string) => ({ name, mimeType: "text/plain", buffer: Buffer.from(`syntax = "proto3"; package shop; ${text}`) });
  const rows = rowsOf(page);
  await page.goto(`${demo.url}/topics/dec-proto?from=oldest&by=sql&value=protobuf`);
  await expect(page.getByText("Upload a .proto file under Options")).toBeVisible();
  const upload = page.getByLabel("Upload .proto files");
  await upload.setInputFiles(file("large.proto", " ".repeat(600_000)));
  await expect(page.getByText("512 KiB in total")).toBeVisible();
  await upload.setInputFiles([
    // With the comment the query is too long for a URL.
    file("order.proto", `import "common/money.proto"; message Order { int64 id = 1; Money total = 2; } // ${"x".repeat(100_000)}`),
    file("money.proto", "message Money { int32 cents = 1; }"),
    file("broken.proto", "message Broken {"),
  ]);
  await page.getByLabel("Value message").selectOption("shop.Order");
  await expect(page.getByRole("listitem").filter({ hasText: "broken.proto" }).locator("small")).not.toBeEmpty();
  await expect(rows).toHaveText([/\{"id":"42","total":\{"cents":7\}\}/, /bad\s*not decoded/]);
  await inspect(page, "records-protobuf");
  await page.reload();
  await search(page, "Condition", "id > 9 AND total->cents = 7");
  await expect(rows).toHaveText([/good/]);
  expect(JSON.parse(await downloaded(page, page.getByRole("button", { name: "JSON lines" })))).toMatchObject({ value: { total: { cents: 7 } } });
  await search(page, "Condition", "");
  await page.getByRole("button", { name: "Remove money.proto" }).click();
  await expect(rows).toHaveText([/good\s*not decoded/, /bad\s*not decoded/]);
});

test("Connect's envelope and the brokers' topics are detected @kafka", async ({ page, demo }) => {
  const envelope = JSON.stringify({ schema: { type: "struct", fields: [{ field: "id", type: "int32" }] }, payload: { id: 7 } });
  const own = '{"schema":"v1","payload":{"id":7}}';
  await fill(demo, "dec-envelope", [{ key: envelope, value: envelope }, { value: own }]);
  const values = async (more: Parameters<typeof query>[1]) => (await readAll(demo, query("dec-envelope", { ...decoders("detect", "detect"), ...more }))).map((it) => it.value?.text);
  expect(await values({})).toEqual(['{"id":7}', own]);
  expect(await values(decoders("json", "json"))).toEqual([envelope, own]);
  expect(await values({ filter: { sql: "id = 7 AND key->id = 7" } })).toEqual(['{"id":7}']);
  expect(await values({ filter: { text: "int32" } })).toEqual([]);
  await page.goto(`${demo.url}/topics/dec-envelope?from=oldest`);
  await expect(rowsOf(page).locator(".record-value")).toHaveText(['{"id":7}', own]);

  await demo.shell("headwater consume dec-envelope -e -g dec-group; echo a | headwater produce dec-envelope --transactional-id dec-txn");
  const last = async (topic: string, text: string): Promise<unknown> => {
    const rows = await readAll(demo, query(topic, { ...decoders("detect", "detect"), filter: { text } }));
    expect(rows.flatMap((it) => it.key?.problem ?? it.value?.problem ?? [])).toEqual([]);
    const row = rows.findLast((it) => /OffsetCommit|TransactionLog/.test(it.key?.text ?? ""));
    return [row?.key?.text, row?.value?.text].map((it) => JSON.parse(it ?? "null"));
  };
  expect(await last("__consumer_offsets", "dec-group")).toMatchObject([{ group: "dec-group", topic: "dec-envelope", partition: 0 }, { offset: 2 }]);
  await expect.poll(() => last("__transaction_state", "dec-txn")).toMatchObject([{ transactional_id: "dec-txn" }, { transaction_status: "CompleteCommit" }]);
});

test("fields become columns, and filters are saved for their topic @kafka", async ({ page, demo, readOnly }) => {
  const value = `{"pad":"${"x".repeat(1000)}","id":${LONG},"address":{"city":"<b>Oslo</b>"},"items":[{"sku":"p"},{"sku":"q"}]}`;
  await fill(demo, "dec-columns", [{ value, headers: { "trace.id": "t1" } }, { value: "plain" }]);
  await createTopic(demo, "dec-other", "-p 1");
  const rows = rowsOf(page);
  // Neither changes the cluster, so a read-only console has both.
  await page.goto(`${readOnly.url}/topics/dec-columns?from=oldest`);
  const dialog = await open(page, "Columns");
  for (const name of ["value.id", "value.address.city", "headers.trace.id"]) await dialog.getByLabel(name, { exact: true }).check();
  await dialog.getByLabel("Another field").fill("a,b");
  await expect(dialog.getByRole("button", { name: "Apply" })).toBeDisabled();
  await dialog.getByLabel("Another field").fill("items.1.sku");
  await inspect(page, "records-columns-dialog");
  await dialog.getByRole("button", { name: "Apply" }).click();
  await expect(rows.locator(".record-field")).toHaveText([LONG, "<b>Oslo</b>", "t1", "q", "–", "–", "–", "–"]);

  await search(page, "Text to find", "Oslo");
  const save = await open(page, "Save filter");
  await expect(save.getByRole("button", { name: "Save" })).toBeDisabled();
  await save.getByLabel("Name").fill("x".repeat(81));
  await expect(save.getByText("Use at most 80 characters.")).toBeVisible();
  await expect(save.getByRole("button", { name: "Save" })).toBeDisabled();
  await save.getByLabel("Name").fill("In <Oslo>");
  await inspect(page, "records-save-filter");
  await page.keyboard.press("Enter");
  await inspect(page, "records-columns");
  const saved = page.getByRole("button", { name: "In <Oslo>" });
  await page.goto(`${readOnly.url}/topics/dec-other`);
  await expect(page.getByText("No records", { exact: true })).toBeVisible();
  await expect(saved).toHaveCount(0);
  await page.goto(`${readOnly.url}/topics/dec-columns?by=sql`);
  await expect(page.getByRole("columnheader", { name: "address.city" })).toBeVisible();
  await saved.click();
  await expect(rows).toHaveCount(1);
  await page.getByRole("button", { name: "Delete filter" }).click();
  await expect(saved).toHaveCount(0);

  await page.evaluate(() => Object.keys(localStorage).forEach((key) => key.includes("records") && localStorage.setItem(key, "{damaged")));
  await page.goto(`${readOnly.url}/topics/dec-columns`);
  await expect(rows).toHaveCount(2);
});

test("the form begins with a sample that encodes, and the topic links to its schema", async ({ page, demo }) => {
  const schemas = {
    avsc: '{"type":"record","name":"Node","fields":[{"name":"label","type":"string"},{"name":"next","type":["null","Node"]}]}',
    proto: 'syntax = "proto3"; message Node { string label = 1; repeated Node next = 2; }',
    json: '{"type":"object","required":["label"],"properties":{"label":{"type":"string"},"next":{"$ref":"#"}}}',
  };
  for (const [kind, schema] of Object.entries(schemas)) {
    const topic = `dec-sample-${kind}`;
    await createTopic(demo, topic, "-p 1");
    await demo.shell(`echo '${schema}' > node.${kind}; headwater schema register ${topic}-value node.${kind}`);
    await page.goto(`${demo.url}/topics/${topic}`);
    const form = await open(page, "Produce");
    const value = form.getByLabel("Value", { exact: true });
    await expect(value).toHaveValue(/"label": "string"/);
    await value.fill("");
    await expect(form.getByRole("button", { name: "Produce" })).toBeDisabled();
    await form.getByRole("button", { name: "Use a sample value" }).click();
    if (kind === "avsc") await inspect(page, "records-sample");
    await form.getByRole("button", { name: "Produce" }).click();
    await expect(form).toBeHidden();
    expect(JSON.parse(await demo.shell(`headwater consume ${topic} -e --schemas`))).toMatchObject({ label: "string" });
  }
  await expect(page.getByRole("link", { name: "Key schema" })).toHaveCount(0);
  await page.getByRole("link", { name: "Value schema" }).click();
  await expect(page.getByRole("heading", { name: "dec-sample-json-value" })).toBeVisible();
});
