"""A broker with ACLs. Its users come by SASL_SSL, and a super user by a plain listener."""
from pathlib import Path

from harness import run
from processes import CLI, Broker, address_of

SECURE = address_of("secure")
PASSWORD = "alice-secret"


def closed_broker(folder: Path, protocol: str = "SASL_SSL") -> Broker:
    """Starts the broker, also a second time. It knows the user alice, who has no rights at first."""
    key, certificate, store = (folder / name for name in ("key.pem", "certificate.pem", "store.pem"))
    if not store.exists():
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=broker",
             "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-keyout", key, "-out", certificate])
        store.write_text(key.read_text() + certificate.read_text())
    settings = [
        f"listeners=PLAINTEXT://{address_of('broker')},{protocol}://{SECURE}",
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={store}",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "group.initial.rebalance.delay.ms=0",
    ]
    broker = Broker(folder, *settings).serving()
    try:
        run([CLI, "-b", broker.at, "user", "set", "alice", "--password-file", "-"], text_in=PASSWORD)
    except AssertionError:
        broker.kill()
        raise
    return broker


def alice(folder: Path) -> Path:
    """Writes the settings of a Java client."""
    file = folder / "alice.properties"
    file.write_text(f"""\
bootstrap.servers={SECURE}
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={folder}/certificate.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="{PASSWORD}";
""")
    return file


def acl(broker: Broker, line: str, fails: bool = False) -> str:
    """Runs `headwater acl` as the super user."""
    return run([CLI, "-b", broker.at, "acl", *line.split()], fails=fails)
