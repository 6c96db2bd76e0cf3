// The gaps of a topic's Iceberg table.
import { createTopic, expect, inspect, test } from "./fixtures";
import { startDemo } from "./platform";

test("a table's gap shows with its remedy until it is accepted", async ({ page }) => {
  const platform = await startDemo("--set", "connect.iceberg.warehouse=tables");
  try {
    await createTopic(platform, "sales", "-c headwater.iceberg.mode=value_json -c headwater.iceberg.target.lag.ms=1000");
    await platform.shell(`printf '{"total": 1}\\nno JSON\\n{"total": 2}\\n' | headwater produce sales --partition 0`);
    await page.goto(`${platform.url}/topics/sales/iceberg`);
    const gap = page.getByRole("alert").filter({ hasText: "The table lacks 1 offset of dead letters." });
    await expect(gap).toContainText("headwater iceberg replay sales");
    await inspect(page, "topic-iceberg-gap");
    await platform.shell("headwater topic delete-records sales.iceberg-dlq --execute");
    await expect(gap).toContainText("headwater iceberg verify sales");
    await platform.shell("headwater iceberg verify sales --accept --execute");
    await expect(gap).toHaveCount(0);
  } finally {
    await platform.stop();
  }
});
