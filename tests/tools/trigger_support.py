"""A handler for the tests of triggers."""

import contextlib
import dataclasses
import http.server
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

Json = dict[str, Any]
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


@dataclasses.dataclass
class Answer:
    """The status 0 closes the connection without an answer."""

    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)


def answer(body: object) -> Answer:
    return Answer(body=json.dumps(body).encode())


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128


@contextlib.contextmanager
def serving(respond: Callable[[bytes], Answer]) -> Iterator[str]:
    """Gives its URL."""

    class Requests(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            with contextlib.suppress(ConnectionError):
                super().handle()

        def do_POST(self) -> None:
            length = int(self.headers["Content-Length"])
            body = self.rfile.read(length)
            # A worker can be killed in the middle of a request.
            given = respond(body) if len(body) == length else Answer(0)
            if not given.status:
                self.close_connection = True
                return
            self.send_response(given.status)
            for name, value in {**given.headers, "Content-Length": str(len(given.body))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(given.body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with Server(("127.0.0.1", 0), Requests) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


def numbers(event: Json) -> list[int]:
    """The attribute `n` of each record's new image."""
    return [int(record["dynamodb"]["NewImage"]["n"]["N"]) for record in event["Records"]]


def failed_from(event: Json, index: int) -> Answer:
    return answer({"batchItemFailures": [{"itemIdentifier": event["Records"][index]["dynamodb"]["SequenceNumber"]}]})
