// Prints the time from navigation to content of each page, in a large cluster. It judges nothing.
// COSTS=1 turns it on. TOPICS and GROUPS_COUNT give other sizes, and PLATFORM and CLI name release builds.
import { expect, test } from "./fixtures";
import { startDemo } from "./platform";

const TOPICS = Number(process.env.TOPICS ?? 10_000);
const GROUPS = Number(process.env.GROUPS_COUNT ?? 2000);
/** So many requests make groups side by side. */
const MAKERS = 16;
const VISITS = 5;
const PATHS = [
  ...["/topics", "/topics/topic-1", "/topics/topic-1/partitions", "/topics/topic-1/settings", "/topics/topic-1/readers"],
  ...["/groups", "/groups/group-1", "/", "/flow", "/brokers", "/mirrors", "/transactions", "/schemas", "/connectors", "/sql", "/security"],
];

/** Runs in the page. It marks the first frame that has a heading and nothing that still loads. */
function watch(): void {
  const isReady = (): boolean => !!document.querySelector("main h1") && !document.querySelector(".loading");
  const look = (): void => {
    if (isReady()) document.documentElement.dataset.readyMs = performance.now().toFixed();
    else requestAnimationFrame(look);
  };
  requestAnimationFrame(look);
}

test("the time to each page's content", async ({ page }) => {
  test.skip(process.env.COSTS !== "1", "COSTS=1 turns it on");
  test.setTimeout(1_800_000);
  const platform = await startDemo();
  try {
    await platform.shell(`seq -f topic-%.0f ${TOPICS} | xargs -n 500 headwater topic create; seq 1000 | headwater produce topic-1`);
    let made = 0;
    const make = async (): Promise<void> => {
      for (let number; (number = ++made) <= GROUPS; ) {
        const body = JSON.stringify({ group: `group-${number}`, topic: `topic-${1 + ((number - 1) % TOPICS)}`, to: "earliest" });
        const response = await fetch(`${platform.url}/api/groups.reset`, { method: "POST", headers: { "content-type": "application/json" }, body });
        expect(response.status, await response.text()).toBe(200);
      }
    };
    await Promise.all(Array.from({ length: MAKERS }, make));

    await page.addInitScript(watch);
    console.log(`${TOPICS} topics and ${GROUPS} groups. Milliseconds of the first visit, and the median of ${VISITS}:`);
    for (const path of PATHS) {
      const times: number[] = [];
      while (times.length < VISITS) {
        await page.goto(platform.url + path);
        times.push(Number(await page.locator("html[data-ready-ms]").getAttribute("data-ready-ms")));
      }
      const median = times.toSorted((a, b) => a - b)[VISITS >> 1];
      const [failure = ""] = await page.getByRole("alert").allInnerTexts();
      console.log(path.padEnd(30), String(times[0]).padStart(6), String(median).padStart(6), failure);
    }
  } finally {
    await platform.stop();
  }
});
