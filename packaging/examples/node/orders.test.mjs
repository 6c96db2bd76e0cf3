// Run it with: headwater-platform test-cluster -- node --test
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { Kafka } from "kafkajs";

const control = (command) => execFileSync("headwater-platform", ["test-cluster", "control", JSON.stringify(command)]);

test("a retry does not duplicate an order", async (t) => {
  const producer = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(",") }).producer({ idempotent: true });
  t.after(() => producer.disconnect());
  await producer.connect();

  control({ command: "create_topic", topic: "orders" });
  control({ command: "lose_response", api: "Produce" });
  const [written] = await producer.send({ topic: "orders", messages: [{ value: "tea" }] });
  assert.equal(written.baseOffset, "0");
});
