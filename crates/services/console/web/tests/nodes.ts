// A cluster of three nodes that a test can stop and start, and a console beside it.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PLATFORM, type Platform, startConsole } from "./platform";
import { firstFreePort } from "./ports";

const IDS = [1, 2, 3];

export interface Nodes extends Platform {
  startNode: (id: number) => void;
  killNode: (id: number) => Promise<void>;
  /** The port for clients. */
  port: (id: number) => number;
}

/** `more` has further settings by the id of a node. */
export async function startNodes(more: Record<number, string[]> = {}): Promise<Nodes> {
  const folder = mkdtempSync(join(tmpdir(), "nodes-"));
  const first = await firstFreePort(2 * IDS.length);
  const port = (id: number): number => first + id - 1;
  const controller = (id: number): string => `127.0.0.1:${port(id + IDS.length)}`;
  const children = new Map<number, [ChildProcess, Promise<unknown>]>();
  const startNode = (id: number): void => {
    const settings = [
      "process.roles=broker,controller",
      `node.id=${id}`,
      `broker.rack=zone-${id}`,
      `controller.quorum.voters=${IDS.map((it) => `${it}@${controller(it)}`).join()}`,
      "controller.listener.names=CONTROLLER",
      `listeners=PLAINTEXT://127.0.0.1:${port(id)},CONTROLLER://${controller(id)}`,
      "metrics.listener=127.0.0.1:0",
      `log.dirs=${folder}/${id}`,
      "transaction.partition.verification.enable=false",
      ...(more[id] ?? []),
    ];
    const child = spawn(PLATFORM, ["broker", "--log-level", "error", ...settings.flatMap((it) => ["--set", it])], { stdio: ["ignore", "ignore", "inherit"] });
    children.set(id, [child, once(child, "exit")]);
  };
  const killNode = async (id: number): Promise<void> => {
    const [child, ended] = children.get(id) ?? [];
    child?.kill("SIGKILL");
    await ended;
  };
  IDS.forEach(startNode);
  const platform = await startConsole({ broker: IDS.map((id) => `127.0.0.1:${port(id)}`).join() });
  const stop = async (): Promise<void> => {
    await Promise.all([platform.stop(), ...IDS.map(killNode)]);
    rmSync(folder, { recursive: true, force: true });
  };
  return { ...platform, startNode, killNode, port, stop };
}

/** A number of so many bytes, the highest first. */
function int(size: number, value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(BigInt(value));
  return bytes.subarray(8 - size);
}

const sized = (size: number, ...parts: Buffer[]): Buffer => Buffer.concat([int(size, Buffer.concat(parts).length), ...parts]);

function crc32c(bytes: Buffer): number {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}

/** Writes a transactional record to partition 0 behind the coordinators' backs, as no client would. It dates from an hour ago. */
export async function hang(port: number, topic: string, producer: number): Promise<void> {
  const time = int(8, Date.now() - 3_600_000);
  const record = Buffer.from([12, 0, 0, 0, 1, 1, 0]);
  const checked = Buffer.concat([int(2, 0x10), int(4, 0), time, time, int(8, producer), int(2, 0), int(4, 0), int(4, 1), record]);
  const batch = sized(4, int(8, 0), sized(4, int(4, -1), int(1, 2), int(4, crc32c(checked)), checked));
  // Produce in version 3, with acks=all.
  const header = [int(2, 0), int(2, 3), int(4, 1), int(2, -1)];
  const body = [sized(2, Buffer.from("lost")), int(2, -1), int(4, 60_000), int(4, 1), sized(2, Buffer.from(topic)), int(4, 1), int(4, 0), batch];
  const socket = connect(port, "127.0.0.1");
  socket.write(sized(4, ...header, ...body));
  const [answer] = (await once(socket, "data")) as [Buffer];
  socket.destroy();
  const code = answer.readInt16BE(22 + topic.length);
  if (code !== 0) throw new Error(`the broker has refused the record with error ${code}`);
}
