// Prints the speed of filters, and judges no speed. COSTS=1 turns it on, and COSTS_MB sets the size of each topic.
import type { RecordFilter } from "../src/types";
import { expect, test } from "./fixtures";
import { query, read } from "./records";

const RECORD_BYTES = 1000;
const records = Number(process.env.COSTS_MB ?? 1000) * 1000;

test.skip(!process.env.COSTS, "it fills two large topics; set COSTS=1");

test("the speed of filters", async ({ demo }) => {
  test.setTimeout(0);
  const items = Array.from({ length: 12 }, (_, index) => ({ sku: `product-${index}`, quantity: index, price: 19.99 }));
  const order = { id: 7, customer: "customer-7", items, note: "", address: { city: "Oslo" }, total: 120.5 };
  order.note = "n".repeat(RECORD_BYTES - JSON.stringify(order).length);
  await demo.shell(`headwater topic create costs-noise costs-json -p 3
    headwater perf produce costs-noise -n ${records} -s ${RECORD_BYTES}
    yes '${JSON.stringify(order)}' | head -n ${records} | headwater produce costs-json -X batch.size=262144`);
  const runs: [string, RecordFilter][] = [
    ["costs-noise", { text: "no record has this" }],
    ["costs-json", { text: "customer-8" }],
    ["costs-json", { sql: "total > 1000" }],
    ["costs-json", { sql: "total > 100 AND address->city = 'Bergen'" }],
  ];
  for (const [topic, filter] of runs) {
    const began = performance.now();
    const { tally } = await read(demo, query(topic, { start: "newest", filter }));
    const speed = tally.bytes / 1000 / (performance.now() - began);
    console.log(`${topic} ${JSON.stringify(filter)}: ${speed.toFixed(0)} MB a second`);
    expect(tally).toMatchObject({ records, unjudged: 0 });
  }
});
