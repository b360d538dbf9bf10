"""Makes requests with boto3 as its environment configures it, and tells what became of each attempt.

`boto3.rs` starts it with the endpoint as its argument. It prints a port of this machine, and ends with its input.
Each connection brings one request as a line of JSON, and gets the attempts as another.
"""

import json
import socketserver
import sys
import threading
from typing import Any

import boto3
from botocore import xform_name
from botocore.exceptions import BotoCoreError, ClientError, ConnectTimeoutError, EndpointConnectionError

CLIENTS = {name: boto3.client(name, endpoint_url=sys.argv[1]) for name in ("dynamodb", "dynamodbstreams")}
this_thread = threading.local()


def note(response_dict: dict[str, Any] | None, exception: Exception | None, **_: object) -> None:
    if response_dict is not None:
        attempt = {"answered": [response_dict["status_code"], response_dict["body"].decode()]}
    elif isinstance(exception, EndpointConnectionError | ConnectTimeoutError):
        attempt = {"unsent": str(exception)}
    else:
        attempt = {"lost": str(exception)}
    this_thread.attempts.append(attempt)


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        request = json.loads(self.rfile.readline())
        service, _, operation = request["operation"].rpartition(".")
        client = CLIENTS["dynamodbstreams" if service else "dynamodb"]
        this_thread.attempts = []
        try:
            getattr(client, xform_name(operation))(**request["body"])
        except ClientError:
            pass  # The last attempt has it.
        except BotoCoreError as error:
            if not this_thread.attempts or "answered" in this_thread.attempts[-1]:
                this_thread.attempts.append({"lost": str(error)})
        self.wfile.write(json.dumps(this_thread.attempts).encode())


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128


for each in CLIENTS.values():
    each.meta.events.register("response-received", note)
with Server(("127.0.0.1", 0), Handler) as server:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_address[1], flush=True)
    sys.stdin.read()
