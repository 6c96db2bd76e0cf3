"""A REST proxy that a round starts. HEADWATER_PLATFORM names the binary."""
import http.client
import json
import os
from typing import Any

from brokers import FIRST_PORT
from harness import eventually
from registry.process import Registry


class Proxy(Registry):
    """One process. Its port lies behind that of the first registry."""

    def __init__(self, brokers: str, *settings: str) -> None:
        self.port = FIRST_PORT + 21
        self.url = f"http://127.0.0.1:{self.port}"
        self.command = [os.environ["HEADWATER_PLATFORM"], "rest", "--bootstrap-server", brokers, "--listen", self.url]
        self.command += [word for setting in settings for word in ("--set", setting)]
        self.start()

    def create(self, topic: str, partitions: int) -> str:
        """Gives the topic's path in version 3."""
        topics = f"/v3/clusters/{self.call('/v3/clusters')['data'][0]['cluster_id']}/topics"
        status, text = self.send(topics, {"topic_name": topic, "partitions_count": partitions})
        assert status == 201, text
        eventually(lambda: self.call(f"/topics/{topic}/partitions/0/offsets"))
        return f"{topics}/{topic}"


def produce(connection: http.client.HTTPConnection, topic: str, form: str, body: bytes) -> Any:
    """Gives the answer of version 2, after a check that Kafka has taken all records."""
    connection.request("POST", f"/topics/{topic}", body, {"Content-Type": f"application/vnd.kafka.{form}.v2+json"})
    answer = json.load(connection.getresponse())
    assert "offsets" in answer and not any(place["error"] for place in answer["offsets"]), answer
    return answer
