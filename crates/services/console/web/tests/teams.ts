// Consoles with settings of their own, and a proxy in front. All of them stop at the end of their test.
import { test as base } from "./fixtures";
import { type Platform, password, start } from "./platform";
import { type Proxy, startProxy } from "./proxy";

export const KEYS = "session.keys=0123456789abcdef0123456789abcdef";
export const FORM = ["client.security.protocol=SASL_PLAINTEXT", "client.sasl.mechanism=PLAIN"];
export const AS_ADMIN = [...FORM, "client.sasl.username=admin", `client.sasl.password=${password("admin")}`];

/** The settings of a named cluster. */
export const named = (name: string, settings: string[]): string[] => settings.map((it) => `clusters.${name}.${it}`);

interface Fixtures {
  newConsole: (settings: string[]) => Promise<Platform>;
  newProxy: (stripsPath: boolean) => Promise<Proxy>;
  /** The setting for the secured platform's SASL listener. */
  securedBrokers: string;
}

export const test = base.extend<Fixtures>({
  // These tests need the HTML page as the server writes it, so PAGES does not apply.
  page: async ({ page }, use) => {
    await page.unrouteAll();
    await use(page);
  },
  newConsole: async ({}, use) => {
    const started: Platform[] = [];
    await use(async (settings) => {
      const one = await start(() => ["console", "--listen", "0", ...settings.flatMap((it) => ["--set", it])]);
      started.push(one);
      return one;
    });
    for (const one of started) await one.stop();
  },
  newProxy: async ({}, use) => {
    const started: Proxy[] = [];
    await use(async (stripsPath) => {
      const proxy = await startProxy(stripsPath);
      started.push(proxy);
      return proxy;
    });
    for (const proxy of started) proxy.stop();
  },
  securedBrokers: async ({ secured, request }, use) => {
    await request.post(`${secured.url}/api/session.login`, { data: { user: "admin", password: password("admin") } });
    const { bootstrap } = await (await request.post(`${secured.url}/api/about`, { data: {} })).json();
    await use(`bootstrap.servers=${bootstrap}`);
  },
});
