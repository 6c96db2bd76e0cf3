"""The programs that write and read each other's records.

The peers in Go and Node take the arguments `VERB BOOTSTRAP REGISTRY`. They read JSON and print JSON. For `write`
and `read` the input is a list of jobs. `read` prints an object with the values of each job's topic.
"""
import base64
import functools
import json
import subprocess
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory, timestamp_pb2, wrappers_pb2

from harness import PATIENCE_S, bootstrap, equal
from processes import CLI, clean_environment

HERE = Path(__file__).parent
GO_BUILD_S = 280

Headers = list[tuple[str, Any]]
Found = dict[str, list[Any]]


@dataclass(frozen=True)
class Reference:
    name: str
    subject: str
    file: str


@dataclass(frozen=True)
class Job:
    """The records of one topic. Protobuf values have the form of Protobuf's JSON mapping."""

    topic: str
    type: str
    file: str
    reference: Reference
    values: list[Any]
    # The Protobuf message, by its name and by its indexes.
    message: str | None = None
    indexes: tuple[int, ...] = ()


def output_of(command: list[str], text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, encoding="utf-8", env=clean_environment(), timeout=2 * PATIENCE_S,
                          check=False)
    assert done.returncode == 0, f"{Path(command[0]).name} {command[1]}: exit status {done.returncode}: {done.stderr[:1500]}"
    return done.stdout


def json_lines(text: str) -> list[Any]:
    return [json.loads(line) for line in text.splitlines()]


@functools.cache
def go_program() -> str:
    program = HERE.resolve().parents[2] / "target/interop" / f"franz_go_registry_{bootstrap().rsplit(':', 1)[1]}"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=HERE / "franz_go", timeout=GO_BUILD_S, check=True)
    return str(program)


def go(verb: str, url: str, given: object) -> Any:
    return json.loads(output_of([go_program(), verb, bootstrap(), url], json.dumps(given, default=asdict)))


def node(verb: str, url: str, given: object) -> Any:
    return json.loads(output_of(["node", str(HERE / "kafkajs.mjs"), verb, bootstrap(), url], json.dumps(given, default=asdict)))


def headwater(url: str, *words: str, text: str = "") -> str:
    return output_of([CLI, *words, "--registry", url, "--bootstrap-server", bootstrap()], text)


def consume(url: str, topic: str) -> list[Any]:
    return json_lines(headwater(url, "consume", topic, "--until-end"))


def command_line(verb: str, url: str, jobs: list[Job]) -> Found:
    if verb == "read":
        return {job.topic: consume(url, job.topic) for job in jobs}
    for job in jobs:
        headwater(url, "schema", "register", job.reference.subject, job.reference.file)
        words = ["--value-schema", job.file, "--reference", f"{job.reference.name}={job.reference.subject}:1"]
        words += ["--message", job.message] if job.message else []
        headwater(url, "produce", job.topic, *words, text="".join(json.dumps(value) + "\n" for value in job.values))
    return {}


def create(*topics: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap()})
    for created in admin.create_topics([NewTopic(name, 1, 1) for name in topics]).values():
        created.result(PATIENCE_S)


@functools.cache
def producer() -> Producer:
    return Producer({"bootstrap.servers": bootstrap(), "enable.idempotence": True})


def send(topic: str, value: bytes | None, headers: Headers | None = None) -> None:
    errors: list[object] = []
    producer().produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer().flush(PATIENCE_S)
    equal(errors, [None], "the delivery")


def receive(topic: str, count: int) -> list[Any]:
    """The first records of a topic with one partition."""
    consumer = Consumer({"bootstrap.servers": bootstrap(), "group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        records = consumer.consume(count, PATIENCE_S)
        equal([record.error() for record in records], [None] * count, f"the errors in {topic}")
        return records
    finally:
        consumer.close()


def context(topic: str, headers: Headers | None = None) -> SerializationContext:
    return SerializationContext(topic, MessageField.VALUE, headers)


@functools.cache
def pool_of(file: str, reference: Reference) -> Any:
    """The descriptors that protoc would put into Python modules. The peer in Go compiles them."""
    pool = descriptor_pool.DescriptorPool()
    compiled = go("describe", "http://127.0.0.1", {"file": file, "reference": reference})
    for descriptor in [timestamp_pb2.DESCRIPTOR.serialized_pb, wrappers_pb2.DESCRIPTOR.serialized_pb, *map(base64.b64decode, compiled)]:
        pool.AddSerializedFile(descriptor)
    return pool


def message_class(job: Job) -> Any:
    return message_factory.GetMessageClass(pool_of(job.file, job.reference).FindMessageTypeByName(job.message))


def write_with_python(url: str, job: Job, settings: dict[str, Any] | None = None) -> None:
    client, values = SchemaRegistryClient({"url": url}), job.values
    if job.type == "PROTOBUF":
        serializer = ProtobufSerializer(message_class(job), client, settings)
        values = [json_format.ParseDict(value, message_class(job)()) for value in values]
    else:
        client.register_schema(job.reference.subject, Schema(Path(job.reference.file).read_text(), job.type))
        schema = Schema(Path(job.file).read_text(), job.type, [SchemaReference(job.reference.name, job.reference.subject, 1)])
        serializer = AvroSerializer(client, schema, conf=settings) if job.type == "AVRO" else JSONSerializer(schema, client, conf=settings)
    for value in values:
        headers: Headers = []
        send(job.topic, serializer(value, context(job.topic, headers)), headers)


def read_with_python(url: str, job: Job) -> list[Any]:
    client = SchemaRegistryClient({"url": url})
    if job.type == "PROTOBUF":
        deserializer = ProtobufDeserializer(message_class(job), schema_registry_client=client)
    else:
        deserializer = AvroDeserializer(client) if job.type == "AVRO" else JSONDeserializer(None, schema_registry_client=client)
    values = [deserializer(record.value(), context(job.topic, record.headers())) for record in receive(job.topic, len(job.values))]
    return [json_format.MessageToDict(value) for value in values] if job.type == "PROTOBUF" else values


def python(verb: str, url: str, jobs: list[Job]) -> Found:
    if verb == "read":
        return {job.topic: read_with_python(url, job) for job in jobs}
    for job in jobs:
        # Python sends a descriptor. Unless it is normalized, its text spells a map as a list of entries, as Confluent's does.
        write_with_python(url, job, {"normalize.schemas": job.type == "PROTOBUF"})
    return {}


PEERS: dict[str, Callable[[str, str, list[Job]], Found]] = {"python": python, "node": node, "go": go, "headwater": command_line}
