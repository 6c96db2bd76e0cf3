// The tests use the Chromium of the system. tests/platform.ts starts the servers.
import { defineConfig } from "@playwright/test";
import { execFileSync } from "node:child_process";

const executablePath = process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();

export default defineConfig({
  testDir: "tests",
  outputDir: process.env.RESULTS ?? "../../../../target/console-tests",
  projects: [{ name: "headwater" }, { name: "kafka", grep: /@kafka/ }],
  workers: 1,
  reporter: "list",
  // A loaded machine is slow, and no test judges speed.
  timeout: 240_000,
  expect: { timeout: 60_000 },
  use: { launchOptions: { executablePath }, viewport: { width: 1280, height: 800 }, actionTimeout: 60_000 },
});
