import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Kafka } from "kafkajs";

test("a retry does not duplicate an order", async (t) => {
  const cluster = spawn("headwater-platform", ["test-cluster"], { stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => cluster.stdin.end());
  const lines = createInterface({ input: cluster.stdout })[Symbol.asyncIterator]();
  const response = async () => {
    const line = JSON.parse((await lines.next()).value);
    assert.ok(line.ok, line.error);
    return line;
  };
  const ready = await response();

  const producer = new Kafka({ brokers: ready.bootstrap_servers.split(",") }).producer({ idempotent: true });
  t.after(() => producer.disconnect());
  await producer.connect();

  cluster.stdin.write(JSON.stringify({ command: "lose_response", api: "Produce" }) + "\n");
  await response();
  const [written] = await producer.send({ topic: "orders", messages: [{ value: "tea" }] });
  assert.equal(written.baseOffset, "0");
});
