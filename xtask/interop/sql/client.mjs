// Uses the server with ksqldb-client, which speaks only HTTP/2. The arguments are the port, and a name that nothing has yet.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout as pause } from "node:timers/promises";

const require = createRequire(`${process.env.KAFKAJS_FOLDER}/x.js`);
const Client = require("ksqldb-client");

const [port, name] = process.argv.slice(2);
const client = new Client({ host: "http://127.0.0.1", port: Number(port), timeout: 120_000 });
await client.connect();

async function run(statement) {
  const { status, error } = await client.executeStatement(statement);
  assert.equal(status, 200, JSON.stringify(error));
}

await run(`CREATE STREAM ${name} (id INT KEY, city STRING) WITH (kafka_topic='${name}', value_format='json', partitions=2);`);
await run(`CREATE TABLE ${name}_N AS SELECT city, COUNT(*) AS n FROM ${name} GROUP BY city;`);
assert.ok((await client.listStreams()).some((stream) => stream.name === name));
assert.ok((await client.listTables()).some((table) => table.name === `${name}_N`));
assert.ok((await client.listTopics()).some((topic) => topic.name === name));
assert.ok((await client.listQueries()).some((query) => query.sinks.includes(`${name}_N`)));
assert.deepEqual((await client.describeSource(name)).fields.map((field) => field.name), ["ID", "CITY"]);
assert.equal((await client.executeStatement("DROP STREAM nothing;")).error.error_code, 40001);

const pushed = [];
await client.streamQuery(`SELECT * FROM ${name} EMIT CHANGES;`, async ({ metadata, rows }) => {
  pushed.push(...(rows ?? []));
  const answer = rows ? client.terminatePushQuery(metadata.queryId) : client.insertInto(name, { id: 7, city: "Kiel" });
  assert.equal((await answer).status, 200);
});
assert.deepEqual(pushed, [{ ID: 7, CITY: "Kiel" }]);

let rows;
while (!(rows = (await client.query(`SELECT * FROM ${name}_N WHERE city = 'Kiel';`)).data?.rows)?.length) await pause(200);
assert.deepEqual(rows, [{ CITY: "Kiel", N: 1 }]);
await client.disconnect();
