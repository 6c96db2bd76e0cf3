// Writes one record with kafkajs: security_kafkajs.mjs HOST:PORT TOPIC SETTINGS_AS_JSON
import { createRequire } from "node:module";

const require = createRequire(`${process.env.KAFKAJS_FOLDER}/x.js`);
const { Kafka, logLevel } = require("kafkajs");

const [at, topic, settings] = process.argv.slice(2);
const { ssl, sasl } = JSON.parse(settings);
if (sasl) sasl.oauthBearerProvider = async () => ({ value: sasl.token });
const patience = { connectionTimeout: 60000, authenticationTimeout: 60000, retry: { retries: 10 } };
const kafka = new Kafka({ brokers: [at], ssl, sasl, logLevel: logLevel.NOTHING, ...patience });

const producer = kafka.producer();
await producer.connect();
await producer.send({ topic, messages: [{ partition: 0, value: "hello" }] });
await producer.disconnect();
