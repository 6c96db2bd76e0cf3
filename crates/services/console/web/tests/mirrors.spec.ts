// The page of mirrors. The shared demo is the source, because a mirror changes its cluster for good.
import { createTopic, expect, inspect, test } from "./fixtures";
import { startDemo } from "./platform";

test("a mirror shows its lag, a failure and its stop", async ({ page, demo }) => {
  await createTopic(demo, "mirrored-kept", "-p 2");
  await createTopic(demo, "mirrored-lost", "-p 1");
  await demo.shell("seq 10 | headwater produce mirrored-kept");
  const target = await startDemo();
  try {
    await page.goto(`${target.url}/mirrors`);
    await expect(page.getByText("No mirrors", { exact: true })).toBeVisible();

    await target.shell(`headwater mirror create old --source ${demo.parts.broker} --include 'mirrored-.*' --config mirror.sync.interval.ms=100`);
    const rows = page.getByRole("table", { name: "topics of old", exact: true }).locator("tbody tr");
    const cells = (topic: string) => rows.filter({ has: page.getByRole("link", { name: topic, exact: true }) }).locator("td");
    await expect(cells("mirrored-kept")).toHaveText(["mirrored-kept", "MIRRORING", "2", "0", "–"]);
    await expect(cells("mirrored-lost")).toHaveText(["mirrored-lost", "MIRRORING", "1", "0", "–"]);
    await expect(page.getByText(`Source: ${demo.parts.broker}`)).toBeVisible();

    await demo.shell("headwater topic delete mirrored-lost");
    await expect(cells("mirrored-lost").nth(1)).toHaveText("DELETED");
    await createTopic(demo, "mirrored-lost", "-p 1");
    await expect(cells("mirrored-lost").nth(1)).toHaveText("FAILED");
    await expect(cells("mirrored-lost").last()).toContainText("source");
    await expect(rows.first()).toContainText("mirrored-lost");
    await inspect(page, "mirrors");

    const line = await page.locator(".code pre").innerText();
    expect(line).toBe("headwater mirror stop old");
    await target.shell(`${line} --force --execute`);
    await expect(rows).toHaveText([/STOPPED/, /STOPPED/]);
    await expect(page.locator(".code")).toHaveCount(0);
  } finally {
    await target.stop();
  }
});
