"""Requests to the HTTP ports of 127.0.0.1."""
import json
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

from harness import LONG_PATIENCE_S, PATIENCE_S

JSON, REGISTRY_JSON = "application/json", "application/vnd.schemaregistry.v1+json"


def exchange(connection: HTTPConnection, request: str, body: object = None, content_type: str = REGISTRY_JSON) -> tuple[int, str]:
    """`request` is a method and a path. A path alone is a GET, or with a body a POST."""
    method, _, path = request.rpartition(" ")
    if body is None:
        connection.request(method or "GET", path)
    else:
        connection.request(method or "POST", path, json.dumps(body).encode(), {"Content-Type": content_type})
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


class Endpoint:
    def __init__(self, port: int, content_type: str = REGISTRY_JSON) -> None:
        self.port, self.url, self.content_type = port, f"http://127.0.0.1:{port}", content_type

    def connect(self, seconds: float = PATIENCE_S) -> HTTPConnection:
        return HTTPConnection("127.0.0.1", self.port, timeout=seconds)

    def send(self, request: str, body: object = None, seconds: float = PATIENCE_S) -> tuple[int, str]:
        """Gives the status and the text of the answer. The status is 0 if there is no answer."""
        with closing(self.connect(seconds)) as connection:
            try:
                return exchange(connection, request, body, self.content_type)
            except (OSError, HTTPException) as error:
                return 0, repr(error)

    def call(self, request: str, body: object = None) -> Any:
        status, text = self.send(request, body)
        assert status == 200, f"{self.url}{request}: {status} {text}"
        return json.loads(text)


def send(port: int, request: str, body: object = None, seconds: float = LONG_PATIENCE_S) -> Any:
    """Gives the JSON of any successful answer to a request such as `GET /connectors`."""
    status, text = Endpoint(port, JSON).send(request, body, seconds)
    assert 200 <= status < 300, f"{request}: {status} {text}"
    return json.loads(text or "null")
