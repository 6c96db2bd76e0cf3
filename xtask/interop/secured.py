"""A broker with a SASL_SSL listener and one for mutual TLS, and an identity provider for it.

openssl makes all keys. Only alice has rights, so a client that gets through has the right principal.
"""
import base64
import functools
import json
import ssl
import subprocess
import threading
import time
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

from harness import AT_END, SCRATCH
from processes import Broker, address_of

PACKAGE = "org.apache.kafka.common.security"
PASSWORD = "alices-password"
SASL_AT = address_of("SASL")
MUTUAL_AT = address_of("mutual TLS")
# The sessions of this SASL_SSL listener are short.
SHORT_AT = address_of("short sessions")
METRICS_AT = address_of("metrics")

CA = SCRATCH / "ca.crt"
# A key with its certificate.
ALICE = SCRATCH / "alice.pem"


def openssl(words: str, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *words.split()], input=given, capture_output=True, check=True, cwd=SCRATCH).stdout


def make_certificates() -> None:
    new = "req -x509 -newkey rsa:2048 -nodes -days 2"
    openssl(f"{new} -subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign")
    for name in ["broker", "alice"]:
        certificate = openssl(f"{new} -subj /O=test/CN={name} -keyout {name}.key -CA ca.crt -CAkey ca.key "
                              "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:localhost")
        (SCRATCH / f"{name}.pem").write_bytes((SCRATCH / f"{name}.key").read_bytes() + certificate)


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def publish_keys(*names: str) -> None:
    """The provider signs with the keys of the certificates, because new ones take time."""
    moduli = {name: openssl(f"rsa -in {name}.key -noout -modulus").decode().split("=")[1] for name in names}
    keys = [{"kty": "RSA", "kid": name, "e": "AQAB", "n": base64url(bytes.fromhex(n))} for name, n in moduli.items()]
    (SCRATCH / "public").mkdir(exist_ok=True)
    (SCRATCH / "public/jwks").write_text(json.dumps({"keys": keys}))


def token(key: str = "ca", audience: str = "kafka") -> str:
    now = int(time.time())
    claims = {"iss": "provider", "aud": audience, "sub": "alice", "iat": now, "exp": now + 3600}
    signed = ".".join(base64url(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": key}, claims])
    return signed + "." + base64url(openssl(f"dgst -sha256 -sign {key}.key", signed.encode()))


def start_provider() -> str:
    """Gives the URL of the key set."""
    publish_keys("ca")
    handler = functools.partial(SimpleHTTPRequestHandler, directory=str(SCRATCH / "public"))
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(SCRATCH / "broker.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}/jwks"


def start() -> Broker:
    make_certificates()
    plain = f'{PACKAGE}.plain.PlainLoginModule required user_alice="{PASSWORD}" user_bob="{PASSWORD}";'
    settings = {
        "listeners": f"PLAINTEXT://{address_of('broker')},SASL://{SASL_AT},MUTUAL://{MUTUAL_AT},SHORT://{SHORT_AT}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_SSL,MUTUAL:SSL,SHORT:SASL_SSL",
        "metrics.listener": METRICS_AT,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": SCRATCH / "broker.pem",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": CA,
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*?),O=test$/$1/",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "listener.name.sasl.plain.sasl.jaas.config": plain,
        "listener.name.sasl.oauthbearer.sasl.jaas.config":
            f'{PACKAGE}.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type=PEM '
            f'ssl.truststore.location="{CA}";',
        "listener.name.sasl.oauthbearer.sasl.server.callback.handler.class":
            f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "sasl.oauthbearer.jwks.endpoint.url": start_provider(),
        "sasl.oauthbearer.expected.issuer": "provider",
        "sasl.oauthbearer.expected.audience": "kafka",
        "listener.name.short.sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "listener.name.short.scram-sha-256.connections.max.reauth.ms": 2000,
        "delegation.token.secret.key": "key-of-the-tokens",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:alice",
    }
    return AT_END.enter_context(Broker(SCRATCH, settings)).serving()
