"""Each client logs in with each mechanism that it has, over SASL_SSL, and with a certificate."""
import functools
import http.client
import json
import os
import re
import time
from pathlib import Path
from typing import Any

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

import secured
from brokers import kcat
from harness import PATIENCE_S, SCRATCH, case, contains, equal, eventually, main, run, topic
from java_tools import tool
from secured import ALICE, CA, METRICS_AT, MUTUAL_AT, PACKAGE, PASSWORD, SASL_AT, SHORT_AT, token

SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
CERTIFICATE = "certificate"
WAYS = ["PLAIN", *SCRAM, "OAUTHBEARER", CERTIFICATE]


def address(way: str) -> str:
    if way in SCRAM:
        add_scram_user()
    return MUTUAL_AT if way == CERTIFICATE else SASL_AT


@functools.cache
def add_scram_user() -> None:
    # One request cannot alter a user twice.
    for mechanism in SCRAM:
        java("kafka-configs", "PLAIN", f"--alter --user alice --add-config {mechanism}=[password={PASSWORD}]")


def java(name: str, way: str, words: str, options: str = "", fails: bool = False) -> str:
    lines = ["ssl.truststore.type=PEM", f"ssl.truststore.location={CA}"]
    sasl = ["security.protocol=SASL_SSL", f"sasl.mechanism={way}"]
    if way == CERTIFICATE:
        lines += ["security.protocol=SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={ALICE}"]
    elif way == "OAUTHBEARER":
        (SCRATCH / "token").write_text(token())
        os.environ["JAVA_TOOL_OPTIONS"] = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{SCRATCH}/token"
        lines += [*sasl, f"sasl.jaas.config={PACKAGE}.oauthbearer.OAuthBearerLoginModule required;",
                  f"sasl.login.callback.handler.class={PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler",
                  f"sasl.oauthbearer.token.endpoint.url=file:{SCRATCH}/token"]
    else:
        module = "scram.ScramLoginModule" if way in SCRAM else "plain.PlainLoginModule"
        options = options or f'username="alice" password="{PASSWORD}"'
        lines += [*sasl, f"sasl.jaas.config={PACKAGE}.{module} required {options};"]
    at, file = address(way), SCRATCH / "client.properties"
    file.write_text("\n".join(lines))
    return str(tool(name, "--bootstrap-server", at, "--command-config", str(file), *words.split(), fails=fails))


def librdkafka(way: str) -> dict[str, Any]:
    if way == CERTIFICATE:
        own = {"security.protocol": "SSL", "ssl.key.location": str(ALICE), "ssl.certificate.location": str(ALICE)}
    else:
        own = {"security.protocol": "SASL_SSL", "sasl.mechanism": way, "sasl.username": "alice",
               "sasl.password": PASSWORD}
    return {"ssl.ca.location": str(CA), **own}


def kcat_as(way: str, words: str, **named: Any) -> str:
    settings = [f"-X{name}={value}" for name, value in librdkafka(way).items()]
    return str(kcat(address(way), "-m", str(PATIENCE_S), *settings, *words.split(), **named))


def arrived(name: str, way: str = "PLAIN") -> None:
    contains(kcat_as(way, f"-C -t {name} -p 0 -e -q"), "hello")


def confluent(way: str, changes: dict[str, Any]) -> confluent_kafka.Producer:
    oauth = {"oauth_cb": lambda _: (token(), time.time() + 3600)} if way == "OAUTHBEARER" else {}
    return confluent_kafka.Producer({"bootstrap.servers": address(way), **librdkafka(way), **oauth, **changes})


def send(producer: confluent_kafka.Producer, name: str) -> Any:
    """Gives the error of the delivery, or None."""
    errors = []
    producer.produce(name, b"hello", partition=0, on_delivery=lambda error, _: errors.append(error))
    equal(producer.flush(PATIENCE_S), 0)
    return errors[0]


def refused(way: str, changes: dict[str, Any], text: str) -> None:
    errors: list[Any] = []
    producer = confluent(way, {"error_cb": errors.append, **changes})

    def check() -> None:
        producer.poll(0)
        contains(" ".join(error.str() for error in errors), text)
    eventually(check)


@case
def apaches_tools_log_in() -> None:
    add_scram_user()
    for way in WAYS[1:]:
        found = java("kafka-configs", way, "--describe --user alice")
        contains(found, *(f"{mechanism}=iterations=4096" for mechanism in SCRAM))


@case
def a_delegation_token_serves_until_it_is_expired() -> None:
    created = java("kafka-delegation-tokens", CERTIFICATE, "--create --max-life-time-period -1")
    token_id, hmac = re.findall(r"^(\S{22}) +(\S+==) +User:alice", created, re.MULTILINE)[0]
    options = f'username="{token_id}" password="{hmac}" tokenauth="true"'
    contains(java("kafka-topics", SCRAM[1], f"--create --topic {topic()}", options), "Created topic")
    contains(java("kafka-delegation-tokens", "PLAIN", "--describe --owner-principal User:alice"), token_id, hmac)
    java("kafka-delegation-tokens", "PLAIN", f"--renew --hmac {hmac} --renew-time-period -1")
    java("kafka-delegation-tokens", "PLAIN", f"--expire --hmac {hmac} --expiry-time-period -1")
    contains(java("kafka-topics", SCRAM[1], "--list", options, fails=True), "invalid credentials")


@case
def kcat_logs_in() -> None:
    # Debian's kcat can only make unsigned OAuth tokens.
    for way in ["PLAIN", *SCRAM, CERTIFICATE]:
        name = topic()
        kcat_as(way, f"-P -t {name} -p 0", text_in="hello\n")
        arrived(name, way)


@case
def confluent_kafka_logs_in() -> None:
    for way in WAYS:
        equal(send(confluent(way, {}), topic()), None, way)


@case
def kafka_python_logs_in() -> None:
    class Provider(AbstractTokenProvider):
        def token(self) -> str:
            return token()

    for way in WAYS:
        sasl = {"security_protocol": "SASL_SSL", "sasl_mechanism": way, "sasl_plain_username": "alice",
                "sasl_plain_password": PASSWORD, "sasl_oauth_token_provider": Provider()}
        mutual = {"security_protocol": "SSL", "ssl_certfile": str(ALICE), "ssl_keyfile": str(ALICE)}
        producer = kafka.KafkaProducer(bootstrap_servers=address(way), ssl_cafile=str(CA),
                                       **(mutual if way == CERTIFICATE else sasl))
        equal(producer.send(topic(), b"hello").get(PATIENCE_S).offset, 0, way)
        producer.close()


@case
def kafkajs_logs_in() -> None:
    for way in WAYS:
        name, settings = topic(), {"ssl": {"ca": CA.read_text()}}
        if way == CERTIFICATE:
            settings["ssl"].update(key=ALICE.read_text(), cert=ALICE.read_text())
        else:
            settings["sasl"] = {"mechanism": way, "username": "alice", "password": PASSWORD, "token": token()}
        run(["node", Path(__file__).with_name("security_kafkajs.mjs"), address(way), name, json.dumps(settings)])
        arrived(name)


@case
def strangers_stay_out() -> None:
    refused("PLAIN", {"sasl.password": "wrong"}, "Invalid username or password")
    refused(SCRAM[0], {"sasl.username": "nobody"}, "invalid credentials")
    refused("OAUTHBEARER", {"oauth_cb": lambda _: (token(audience="web"), time.time() + 3600)}, "invalid credentials")
    contains(str(send(confluent("PLAIN", {"sasl.username": "bob"}), topic())), "TOPIC_AUTHORIZATION_FAILED")


@case
def the_broker_fetches_a_new_key_of_the_provider() -> None:
    secured.publish_keys("ca", "broker")
    producer = confluent("OAUTHBEARER", {"oauth_cb": lambda _: (token("broker"), time.time() + 3600)})
    equal(send(producer, topic()), None)


@case
def a_producer_renews_its_session() -> None:
    name, producer = topic(), confluent(SCRAM[0], {"bootstrap.servers": SHORT_AT})

    def check() -> None:
        equal(send(producer, name), None)
        metrics = http.client.HTTPConnection(METRICS_AT)
        metrics.request("GET", "/metrics")
        renewed = rb'successful_reauthentication_total\{listener="SHORT"\} [1-9]'
        assert re.search(renewed, metrics.getresponse().read()), "no session was renewed"
    eventually(check)


@case
def the_log_holds_no_secret() -> None:
    equal(BROKER.stop(), 0)
    # Every JWT begins with "eyJ".
    equal(re.findall(rf"{PASSWORD}|key-of-the-tokens|eyJ\w{{20}}|panicked", BROKER.said()), [])


if __name__ == "__main__":
    BROKER = secured.start()
    main()
