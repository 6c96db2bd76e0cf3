"""Four families of serializers read each other's records through our schema registry, and two clients administer it."""
import datetime
import functools
import json
import os
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import (
    ConfigCompatibilityLevel,
    Metadata,
    MetadataProperties,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    ServerConfig,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

from harness import AT_END, PATIENCE_S, bootstrap, case, contains, equal, main, raises, topic
from processes import Broker, Registry, temporary_folder
from registry import peers
from registry.peers import PEERS, Job, Reference, context, create, receive, send

SCHEMAS = peers.HERE / "schemas"

# Only EMPTY has defaults. Protobuf does without it, because the libraries differ in whether they print defaults.
FULL = {"id": 1, "city": "Zürich 東京 🚂", "note": 'say "hi"\n', "status": "PAID", "tags": ["a", ""], "counts": {"x": -1, "y": 2**31 - 1},
        "price": {"currency": "CHF", "cents": -2**40}, "total": 0.1, "urgent": True}
LONG = FULL | {"id": -2**31, "city": "x" * 20_000, "status": "SENT", "tags": [str(number) for number in range(200)], "total": -1.5e300}
EMPTY = FULL | {"id": 0, "city": "", "note": None, "status": "NEW", "tags": [], "counts": {}, "total": 0, "urgent": False}
FEE = {"currency": "EUR", "cents": str(-2**63)}
PARCELS = [{"label": {"code": "AP8="}, "sent": "2024-02-29T12:30:00.250Z", "carrier": "", "fee": FEE, "street": "Weg 1", "stops": [7]},
           {"sent": "1969-12-31T23:59:59Z", "depot": {"name": "Nord"}, "stops": [0, 2**32 - 1]}]


def job_of(kind: str, file: str, import_name: str, values: list[Any], **message: Any) -> Job:
    reference = Reference(import_name, f"money-{kind}", str(SCHEMAS / Path(file).with_stem("money")))
    return Job("", kind, str(SCHEMAS / file), reference, values, **message)


SAMPLES = {
    "avro": job_of("AVRO", "order.avsc", "bank.Money", [FULL, LONG, EMPTY]),
    "json": job_of("JSON", "order.json", "money.json", [FULL, LONG, EMPTY]),
    "protobuf": job_of("PROTOBUF", "order.proto", "money.proto", [FULL | {"price": FEE}, LONG | {"price": FEE}], message="shop.Order",
                       indexes=(0,)),
    "nested": job_of("PROTOBUF", "shipment.proto", "money.proto", PARCELS, message="post.Shipment.Parcel", indexes=(1, 1)),
}


@functools.cache
def registry() -> Registry:
    # A change may take a session and 10 s, which then outlasts the stalls of a busy machine.
    return AT_END.enter_context(Registry(bootstrap(), "kafkagroup.session.timeout.ms=45000", "kafkastore.timeout.ms=45000"))


def url() -> str:
    return registry().serving().url


def client() -> SchemaRegistryClient:
    """A new client, whose caches are empty."""
    return SchemaRegistryClient({"url": url()})


def samples_of(peer: str) -> list[str]:
    """The library for Node knows neither message indexes nor Protobuf's well-known types."""
    return [name for name in SAMPLES if (peer, name) != ("node", "nested")]


def new_job(sample: str) -> Job:
    job = replace(SAMPLES[sample], topic=topic(sample))
    create(job.topic)
    return job


@functools.cache
def with_message_index() -> Job:
    """The library for Node leaves the message index out of Confluent's framing. This copies its records, and adds the index."""
    job, copy = written_by("node")["protobuf"], new_job("protobuf")
    for record in receive(job.topic, len(job.values)):
        equal(record.value()[5], 0x08, "the tag of the first field, in the place of the index")
        send(copy.topic, record.value()[:5] + b"\0" + record.value()[5:])
    return copy


@functools.cache
def written_by(peer: str) -> dict[str, Job]:
    jobs = {name: new_job(name) for name in samples_of(peer)}
    PEERS[peer]("write", url(), list(jobs.values()))
    return jobs


def reads_all(reader: str) -> None:
    jobs = {(writer, name): job for writer in PEERS for name, job in written_by(writer).items() if name in samples_of(reader)}
    if reader in ("python", "go"):
        jobs["node", "protobuf"] = with_message_index()
    found = PEERS[reader]("read", url(), list(jobs.values()))
    for (writer, name), job in jobs.items():
        equal(found[job.topic], job.values, f"{name} from {writer}")


@case
def every_peer_writes_each_format_and_one_schema_has_one_id() -> None:
    jobs = [written_by(peer) for peer in PEERS]
    for name in ("avro", "json"):
        equal(len({receive(written[name].topic, 1)[0].value()[:5] for written in jobs}), 1, f"the number of ids for {name}")


@case
def confluent_kafka_reads_all() -> None:
    reads_all("python")


@case
def kafkajs_reads_all() -> None:
    reads_all("node")


@case
def franz_go_reads_all() -> None:
    reads_all("go")


@case
def the_command_line_reads_all() -> None:
    reads_all("headwater")


def typed(verb: str, kind: str, name: str) -> list[Any]:
    return peers.json_lines(peers.output_of([os.environ["HEADWATER_ORDERS"], verb, kind, bootstrap(), url(), name]))


@case
def typed_rust_and_the_foreign_peers_read_each_other() -> None:
    """The Rust type has three fields, so it also reads as an older program does."""
    orders = [{"id": 1, "city": "Bremen", "total": 19.5}, {"id": 2, "city": "Zürich", "total": 0.25}, {"id": 3, "city": "東京", "total": -7}]
    for kind in ("avro", "protobuf", "json"):
        wanted = [{field: value[field] for field in orders[0]} for value in SAMPLES[kind].values]
        for writer in ("python", "node", "go"):
            equal(typed("read", kind, written_by(writer)[kind].topic), wanted, f"{kind} from {writer}")
    jobs = [replace(new_job(kind), values=orders) for kind in ("avro", "protobuf", "json")]
    for job in jobs:
        typed("write", job.type.lower(), job.topic)
    for reader in ("python", "node", "go"):
        found = PEERS[reader]("read", url(), jobs)
        for job in jobs:
            values = [{field: value[field] for field in orders[0]} for value in found[job.topic]]
            equal(values, orders, f"{job.type} for {reader}")


def writes_and_reads(job: Job, settings: dict[str, Any]) -> None:
    peers.write_with_python(url(), job, settings)
    equal(peers.read_with_python(url(), job), job.values, f"{job.type} for Python")
    equal(peers.consume(url(), job.topic), job.values, f"{job.type} for the command line")


def register_as_text(job: Job, normalize: bool = False) -> None:
    """As a deployment does before its programs start. Python finds a Protobuf import under the import's name."""
    subject = job.reference.name if job.type == "PROTOBUF" else job.reference.subject
    client().register_schema(subject, Schema(Path(job.reference.file).read_text(), job.type), normalize)
    schema = Schema(Path(job.file).read_text(), job.type, [SchemaReference(job.reference.name, subject, 1)])
    client().register_schema(f"{job.topic}-value", schema, normalize)


@case
def a_serializer_that_may_not_register_finds_the_schema_of_a_file() -> None:
    for sample in SAMPLES:
        job, settings = new_job(sample), {"auto.register.schemas": False}
        equal(raises(SchemaRegistryError, peers.write_with_python, url(), job, settings).error_code, 40401, sample)
        # A descriptor has full type names, so it equals a file only if both are normalized.
        normalize = job.type == "PROTOBUF"
        register_as_text(job, normalize)
        writes_and_reads(job, settings | {"normalize.schemas": normalize})
        equal(client().get_versions(f"{job.topic}-value"), [1], sample)


@case
def a_serializer_uses_the_latest_version() -> None:
    """With this setting the serializer does not find a nested message."""
    for sample in ("avro", "json", "protobuf"):
        job = new_job(sample)
        register_as_text(job)
        writes_and_reads(job, {"auto.register.schemas": False, "use.latest.version": True})


@case
def a_header_names_the_schema_by_its_guid() -> None:
    for sample in SAMPLES:
        job = new_job(sample)
        writes_and_reads(job, {"schema.id.serializer": header_schema_id_serializer})
        equal([(name, value[0]) for name, value in receive(job.topic, 1)[0].headers()], [("__value_schema_id", 1)], sample)


def record(name: str, *fields: dict[str, Any]) -> Schema:
    return Schema(json.dumps({"type": "record", "name": name, "fields": [{"name": "a", "type": "int"}, *fields]}), "AVRO")


def refusal(call: Callable[..., object], *words: object, **named: object) -> tuple[int, int]:
    error = raises(SchemaRegistryError, call, *words, **named)
    return error.http_status_code, error.error_code


@case
def old_and_new_readers_read_old_and_new_records() -> None:
    name, old, new = topic(), record("Evolving"), record("Evolving", {"name": "b", "type": "string", "default": "none"})
    create(name)
    send(name, AvroSerializer(client(), old)({"a": 1}, context(name)))
    client().register_schema(f"{name}-value", new)
    peers.headwater(url(), "produce", name, text='{"a": 2, "b": "two"}\n')
    for reader, wanted in [(old, [{"a": 1}, {"a": 2}]), (new, [{"a": 1, "b": "none"}, {"a": 2, "b": "two"}])]:
        equal([AvroDeserializer(client(), reader)(found.value(), context(name)) for found in receive(name, 2)], wanted)
    breaking = AvroSerializer(client(), record("Evolving", {"name": "colour", "type": "int"}))
    error = raises(SchemaRegistryError, breaking, {"a": 3, "colour": 3}, context(name))
    equal((error.http_status_code, error.error_code), (409, 40901))
    contains(error.error_message, "colour", "READER_FIELD_MISSING_DEFAULT_VALUE")


@case
def avros_logical_types_mean_the_same() -> None:
    types = {"day": {"type": "int", "logicalType": "date"}, "at": {"type": "long", "logicalType": "timestamp-micros"},
             "sum": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, "raw": "bytes"}
    name, schema = topic(), record("Logical", *({"name": field, "type": kind} for field, kind in types.items()))
    value = {"a": 1, "day": datetime.date(1969, 7, 20), "at": datetime.datetime(2024, 2, 29, 12, 30, 0, 250_001, datetime.UTC),
             "sum": Decimal("-1.28"), "raw": b"\0\xff"}
    printed = {"a": 1, "day": "1969-07-20", "at": "2024-02-29T12:30:00.250001Z", "sum": "-1.28", "raw": "AP8="}
    create(name)
    send(name, AvroSerializer(client(), schema)(value, context(name)))
    equal(peers.consume(url(), name), [printed])
    peers.headwater(url(), "produce", name, text=json.dumps(printed) + "\n")
    equal(AvroDeserializer(client())(receive(name, 2)[1].value(), context(name)), value)


@case
def a_validating_broker_accepts_only_the_schemas_of_the_topic() -> None:
    name = topic()
    good = AvroSerializer(client(), record("Validated"))({"a": 1}, context(name))
    of_other_topic = AvroSerializer(client(), record("Foreign"))({"a": 1}, context(topic()))
    with temporary_folder() as folder, Broker(folder, f"confluent.schema.registry.url={url()}").serving() as broker:
        admin, producer = AdminClient({"bootstrap.servers": broker.at}), Producer({"bootstrap.servers": broker.at})
        admin.create_topics([NewTopic(name, 1, 1, config={"confluent.value.schema.validation": "true"})])[name].result(PATIENCE_S)
        results: list[object] = []
        for value in (b"no schema id", of_other_topic, good):
            producer.produce(name, value, on_delivery=lambda error, sent: results.append(error.name() if error else sent.offset()))
            # A bad record fails its whole batch, so each record gets its own.
            producer.flush(PATIENCE_S)
        equal(results, ["INVALID_RECORD", "INVALID_RECORD", 0], "the errors, and the offset of the good record")


@case
def normalized_schemas_share_an_id() -> None:
    pairs = {"AVRO": ['{"type":"string","x":1,"y":2}', '{"y":2,"type":"string","x":1}'],
             "JSON": ['{"type":"string","maxLength":9}', '{"maxLength":9,"type":"string"}'],
             "PROTOBUF": [f'syntax = "proto3"; message N {{ {fields} }}' for fields in ("int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;")]}
    for kind, texts in pairs.items():
        for normalize, count in [(True, 1), (False, 2)]:
            ids = {client().register_schema(topic(), Schema(text, kind), normalize) for text in texts}
            equal(len(ids), count, f"the ids for {kind} with normalize={normalize}")


@case
def python_lists_and_deletes() -> None:
    subject, one, two = f"{topic()}/a b%ü", record("Listed"), record("Listed", {"name": "b", "type": "int", "default": 0})
    first, second = client().register_schema_full_response(subject, one), client().register_schema(subject, two)
    equal(sorted(client().get_schema_types()), ["AVRO", "JSON", "PROTOBUF"])
    equal(client().get_subjects(subject_prefix=subject), [subject])
    equal((client().lookup_schema(subject, one).version, client().get_latest_version(subject).schema_id), (1, second))
    equal(json.loads(client().get_schema_by_guid(first.guid).schema_str), json.loads(one.schema_str))
    equal(client().get_subjects_by_schema_id(second), [subject])
    equal([(it.subject, it.version) for it in client().get_schema_versions(second)], [(subject, 2)])
    equal(refusal(client().get_schema, 999_999), (404, 40403))
    equal(refusal(client().get_version, subject, 3), (404, 40402))
    equal(refusal(client().get_version, subject, 0), (422, 42202))
    equal(refusal(client().lookup_schema, subject, record("Other")), (404, 40403))
    equal(refusal(client().register_schema, subject, Schema('{"type":"nothing"}', "AVRO")), (422, 42201))
    user = client().register_schema(topic(), Schema('["null","Listed"]', "AVRO", [SchemaReference("Listed", subject, 1)]))
    equal(client().get_referenced_by(subject, 1), [user])
    equal(refusal(client().delete_subject, subject), (422, 42206))
    equal(client().delete_version(subject, 2), 2)
    equal([client().get_versions(subject, deleted) for deleted in (False, True)], [[1], [1, 2]])
    equal(json.loads(client().get_schema(second).schema_str), json.loads(two.schema_str), "a soft-deleted schema")
    equal(client().delete_version(subject, 2, permanent=True), 2)
    equal(refusal(client().get_schema, second), (404, 40403))
    client().delete_subject(client().get_subjects_by_schema_id(user)[0])
    equal(client().delete_subject(subject), [1])
    equal(refusal(client().get_latest_version, subject), (404, 40401))


@case
def python_sets_configs_modes_and_contexts() -> None:
    subject, one, bad = topic(), record("Set"), record("Set", {"name": "b", "type": "int"})
    client().register_schema(subject, one)
    equal((client().get_compatibility(), client().get_global_mode()), ("BACKWARD", "READWRITE"))
    equal((client().test_compatibility(subject, bad), client().test_compatibility_all_versions(subject, bad)), (False, False))
    equal(refusal(client().set_compatibility, subject, "SIDEWAYS"), (422, 42203))
    client().set_compatibility(subject, "FORWARD")
    equal((client().get_compatibility(subject), client().test_compatibility(subject, bad)), ("FORWARD", True))
    owner = Metadata(None, MetadataProperties({"owner": "billing"}), None)
    client().set_config(subject, ServerConfig(compatibility=ConfigCompatibilityLevel.NONE, default_metadata=owner))
    equal(client().get_config(subject).compatibility_level, ConfigCompatibilityLevel.NONE)
    client().register_schema(subject, bad)
    equal(client().get_latest_with_metadata(subject, {"owner": "billing"}).version, 2)
    client().delete_config(subject)
    equal(refusal(client().get_compatibility, subject), (404, 40408))
    equal((client().update_mode(subject, "READONLY"), client().get_mode(subject)), ("READONLY", "READONLY"))
    equal(refusal(client().register_schema, subject, record("Other")), (422, 42205))
    equal(refusal(client().update_mode, subject, "SLEEPY"), (422, 42204))
    client().delete_mode(subject)
    equal(refusal(client().update_global_mode, "IMPORT"), (422, 42205))
    equal(client().register_schema(f":.{subject}:apart", bad), 1, "the first id of a context")
    contains(client().get_contexts(), ".", f".{subject}")
    within = SchemaRegistryClient({"url": f"{url()}/contexts/.{subject}"})
    equal(json.loads(within.get_schema(1).schema_str), json.loads(bad.schema_str))


@case
def franz_go_administers() -> None:
    equal(peers.go("administer", url(), topic()), [])


@case
def a_restart_keeps_everything() -> None:
    everything = "/schemas?deleted=true&subjectPrefix=:*:"
    written_by("python")
    before = registry().call(everything)
    assert before, "the registry lists no schemas"
    registry().kill()
    registry().start()
    equal(registry().serving().call(everything), before)


if __name__ == "__main__":
    registry()
    main()
