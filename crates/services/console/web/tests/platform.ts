// Starts real programs on free ports, each with a folder of its own.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createWriteStream, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { firstFreePort } from "./ports";

const built = (name: string): string => resolve(import.meta.dirname, "../../../../../target/debug", name);
export const PLATFORM = process.env.PLATFORM ?? built("headwater-platform");
const CLI = process.env.CLI ?? built("headwater");
const PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/** The users of the secured platform. `admin` may do everything. `nobody` never gets an ACL. */
export const USERS = ["admin", "reader", "nobody"] as const;
export const password = (user: string): string => `${user}-password`;

export interface Platform {
  /** The console's address. */
  url: string;
  /** The address of each part. The broker's is that of its listener without a login. */
  parts: Record<string, string>;
  folder: string;
  /** Runs a line in a shell in which `headwater` reaches this platform with all rights, and gives its output. */
  shell: (line: string) => Promise<string>;
  stop: () => Promise<void>;
}

/** Runs `headwater-platform` until its console serves. `known` has the addresses of parts that run elsewhere. `log` names a file in its folder for the whole log. */
export async function start(words: (folder: string) => string[], known: Record<string, string> = {}, log?: string): Promise<Platform> {
  const folder = mkdtempSync(join(tmpdir(), "console-"));
  const variables = { ...process.env, CONNECTOR_KEY: "key-of-the-tests" };
  const child = spawn(PLATFORM, [...words(folder), "--log-level", log ? "info" : "error"], { cwd: folder, env: variables, stdio: ["ignore", "pipe", "pipe"] });
  if (log) child.stderr.pipe(createWriteStream(join(folder, log)));
  else child.stderr.on("data", (bytes) => process.stderr.write(bytes));
  const ended = once(child, "exit");
  const parts = { ...known };
  for await (const line of createInterface({ input: child.stdout })) {
    const [, part, address] = /^(\w+) +listens on +(?:PLAINTEXT:\/\/|(?=http))(\S+)/.exec(line) ?? [];
    if (part && address) parts[part] ??= address;
    if (part === "console") break;
  }
  child.stdout.resume();
  if (!parts.console) throw new Error("the platform ended before its console served");
  const env = {
    PATH: `${dirname(CLI)}:${process.env.PATH}`,
    HOME: folder,
    HEADWATER_BOOTSTRAP_SERVER: parts.broker,
    HEADWATER_REGISTRY: parts.registry,
    HEADWATER_CONNECT: parts.connect,
    HEADWATER_SQL: parts.sql,
  };
  const shell = async (line: string): Promise<string> =>
    (await promisify(execFile)("bash", ["-ec", line], { env, cwd: folder, maxBuffer: 64 << 20 })).stdout;
  const stop = async (): Promise<void> => {
    child.kill("SIGKILL");
    await ended;
    rmSync(folder, { recursive: true, force: true });
  };
  return { url: parts.console, parts, folder, shell, stop };
}

const freePorts = (folder: string): string[] => [
  ...["registry", "connect", "sql", "console"].flatMap((part) => [`--${part}-listen`, "0"]),
  ...["--set", "metrics.listener=127.0.0.1:0", "--set", `log.dirs=${folder}/data`, "--without", "rest"],
];

/** All parts, with the demo's orders, and without a login. */
export const startDemo = (...more: string[]): Promise<Platform> => start((folder) => [...freePorts(folder), "--broker-listen", "0", "--demo", ...more]);

/** All parts. The console asks for a login, and the broker checks ACLs. */
export const startSecured = (): Promise<Platform> =>
  start((folder) => {
    const settings = [
      "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
      "sasl.enabled.mechanisms=PLAIN",
      `listener.name.sasl_plaintext.plain.sasl.jaas.config=${PLAIN} ${USERS.map((it) => `user_${it}="${password(it)}"`).join(" ")};`,
      "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
      "super.users=User:ANONYMOUS;User:admin",
    ];
    writeFileSync(join(folder, "server.properties"), settings.join("\n"));
    const login = ["client.security.protocol=SASL_PLAINTEXT", "client.sasl.mechanism=PLAIN"];
    return [...freePorts(folder), "--config", "server.properties", ...login.flatMap((it) => ["--console-set", it])];
  });

/** A console alone, beside the parts of another platform or beside Apache Kafka. */
export function startConsole(parts: Record<string, string>, ...more: string[]): Promise<Platform> {
  const urls = { "schema.registry.url": parts.registry, "connect.url": parts.connect, "sql.url": parts.sql };
  const settings = Object.entries(urls).flatMap(([name, url]) => (url ? ["--set", `${name}=${url}`] : []));
  const others = Object.fromEntries(Object.entries(parts).filter(([name]) => name !== "console"));
  return start(() => ["console", "--bootstrap-server", parts.broker ?? "", "--listen", "0", ...settings, ...more], others);
}

/** A console beside one node of Apache Kafka. */
export async function startOnKafka(): Promise<Platform> {
  const tool = (...words: string[]) => promisify(execFile)(resolve(import.meta.dirname, "../../../../../xtask/tools/apache-kafka"), words);
  const [folder, port] = [mkdtempSync(join(tmpdir(), "console-kafka-")), await firstFreePort(2)];
  await tool("start", "--dir", folder, "--port", String(port));
  const platform = await startConsole({ broker: `127.0.0.1:${port}` });
  const stop = async (): Promise<void> => {
    await platform.stop();
    await tool("stop", "--kill", folder);
    rmSync(folder, { recursive: true, force: true });
  };
  return { ...platform, stop };
}
