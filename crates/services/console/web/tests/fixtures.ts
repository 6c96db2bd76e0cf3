// The servers that all tests share, and the checks that each page gets. Tests give their topics names of their own.
import AxeBuilder from "@axe-core/playwright";
import { type Locator, type Page, test as base, expect } from "@playwright/test";
import { join } from "node:path";
import { type Platform, type USERS, password, startConsole, startDemo, startOnKafka, startSecured } from "./platform";

export { expect };

async function serve(platform: Platform, use: (platform: Platform) => Promise<void>): Promise<void> {
  await use(platform);
  await platform.stop();
}

const worker = { scope: "worker", timeout: 240_000 } as const;

export const test = base.extend<object, { demo: Platform; secured: Platform; readOnly: Platform }>({
  demo: [async ({}, use, { project }) => serve(await (project.name === "kafka" ? startOnKafka() : startDemo()), use), worker],
  secured: [async ({}, use) => serve(await startSecured(), use), worker],
  readOnly: [async ({ demo }, use) => serve(await startConsole(demo.parts, "--read-only"), use), worker],
  // No page may throw, run a user's script, or load anything from elsewhere.
  page: async ({ page }, use) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(error.stack ?? error.message));
    page.on("dialog", (dialog) => void (faults.push(`a script ran: ${dialog.message()}`), dialog.dismiss()));
    page.on("console", (line) => line.text().includes("Content Security Policy") && faults.push(line.text()));
    // PAGES names a folder with freshly built pages, which saves a build of the program.
    const pages = process.env.PAGES;
    if (pages) {
      await page.route(
        (url) => !url.pathname.startsWith("/api/"),
        (route) => route.fulfill({ path: join(pages, /\/assets\/(.+)/.exec(route.request().url())?.[1] ?? "index.html") }),
      );
    }
    await use(page);
    expect(faults).toEqual([]);
  },
});

export async function logIn(page: Page, platform: Platform, user: (typeof USERS)[number], path = "/"): Promise<void> {
  await page.context().clearCookies();
  await page.goto(platform.url + path);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password(user));
  await page.getByRole("button", { name: "Log in" }).click();
  await expect(page.getByRole("button", { name: "Log out" })).toBeVisible();
}

/** Creates a topic, and waits until each broker knows it. Brokers learn of it only after the controller has answered. */
export async function createTopic(platform: Platform, name: string, flags = ""): Promise<void> {
  await platform.shell(`headwater topic create ${name} ${flags}`);
  for (const broker of (platform.parts.broker ?? "").split(",")) {
    await expect(() => platform.shell(`headwater topic describe ${name} -b ${broker}`)).toPass();
  }
}

/** Gives `reader` an ACL, and waits until `call` gives `shown` to that user. Not each page asks again by itself. */
export async function allowReader(page: Page, platform: Platform, acl: string, call: string, shown: string): Promise<void> {
  await platform.shell(`headwater acl add User:reader ${acl}`);
  await logIn(page, platform, "reader");
  await expect.poll(async () => (await page.request.post(`${platform.url}/api/${call}`, { data: {} })).text()).toContain(shown);
}

/** Searches a list. It shows only one page, and other tests leave rows in a shared cluster, so search before you expect a row or its absence. */
export const searchList = (page: Page, list: string, text: string): Promise<void> => page.getByLabel(`Search ${list}`, { exact: true }).fill(text);

/** Opens the dialog of an action. */
export async function open(within: Page | Locator, label: string): Promise<Locator> {
  await within.getByRole("button", { name: label, exact: true }).click();
  return ("page" in within ? within.page() : within).getByRole("dialog");
}

/** Expects that an action is disabled, and that its reason has this text. */
export async function expectDenied(within: Page | Locator, label: string, reason: string): Promise<void> {
  const button = within.getByRole("button", { name: label, exact: true });
  await expect(button).toBeDisabled();
  await expect(button).toHaveAttribute("title", `You need the ${reason}.`);
}

/** The equal command that a dialog shows. */
export const commandOf = (dialog: Locator): Promise<string> => dialog.locator(".code pre").last().innerText();

/** Checks the page with axe in both themes, and at phone width. With SHOTS it writes screenshots to that folder. */
export async function inspect(page: Page, name: string): Promise<void> {
  await expect(page.locator(".loading")).toHaveCount(0);
  const shoot = async (kind: string): Promise<unknown> =>
    process.env.SHOTS && page.screenshot({ path: join(process.env.SHOTS, `${name}-${kind}.png`) });
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    // Only the contrast depends on the theme.
    const axe = new AxeBuilder({ page }).setLegacyMode();
    const { violations } = await (colorScheme === "dark" ? axe.withRules("color-contrast") : axe).analyze();
    const serious = violations.filter((it) => it.impact === "serious" || it.impact === "critical");
    await shoot(colorScheme);
    expect(serious.map((it) => `${it.id}: ${it.nodes[0]?.html} ${it.nodes[0]?.failureSummary}`)).toEqual([]);
  }
  await page.setViewportSize({ width: 375, height: 700 });
  await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth), "the page scrolls sideways").toBe(375);
  await shoot("phone");
  await page.setViewportSize({ width: 1280, height: 800 });
}
