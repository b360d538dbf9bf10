"""An endpoint that behaves as Amazon documents. It stands before a `storage-node dev`, and reshapes its streams.

The node keeps the tables. A test may change the switches at any time.
"""

import collections
import contextlib
import http.client
import http.server
import json
import threading
import time
from collections.abc import Iterator

from amazon_stream import Json, RefusalError, Shape, Stream
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from conftest import conformance
from trigger_support import Server

KEY = Credentials(conformance.ACCESS_KEY, conformance.SECRET_KEY)
STREAMS = "DynamoDBStreams_20120810"
OPERATIONS = {
    "DescribeStream": Stream.describe_stream,
    "GetShardIterator": Stream.get_shard_iterator,
    "GetRecords": Stream.get_records,
}
FAULTS = (429, "ThrottlingException", 408, "RequestLimitExceeded")
# The stream lacks a write for at most this long.
STREAM_DELAY_SECONDS = 0.4


class Amazon:
    def __init__(self, node: str, shape: Shape) -> None:
        self.node, self.shape, self.url = node.removeprefix("http://"), shape, ""
        self.lock = threading.RLock()
        # Held while the node's stream is read. That can take seconds, so `lock` stays free meanwhile.
        self.following = threading.Lock()
        self.streams: dict[str, Stream] = {}
        # For each shard of the node, the last sequence number that was read. `None` at the shard's end.
        self.positions: dict[tuple[str, str], str | None] = {}
        self.followed_at: dict[str, float] = {}
        # Every so many calls fail: with a gateway's 429 or 408, or by throttling.
        self.fault_every = 0
        self.is_key_expired = False
        # The tables have a replica, and that Region makes all deletions by TTL.
        self.is_global = False
        # Operations with a fixed answer.
        self.answers: dict[str, Json | RefusalError] = {}
        # The stream has no records of the items with these values of `id`.
        self.lost_ids: set[str] = set()
        self.calls: collections.Counter[str] = collections.Counter()
        self.refusals: collections.Counter[str] = collections.Counter()
        # The items that Scan has returned, and the keys that BatchGetItem was asked for.
        self.items_read: collections.Counter[str] = collections.Counter()

    def stream(self, arn: str) -> Stream:
        """The reshaped stream, with the node's records up to a moment ago."""
        asked = time.time()
        with self.following:
            if arn not in self.streams:
                described = self.call_node("DescribeStream", StreamArn=arn)["StreamDescription"]
                self.streams[arn] = Stream(described, self.shape)
            if asked > self.followed_at.get(arn, 0) + STREAM_DELAY_SECONDS:
                began = time.time()
                self.follow(arn)
                self.followed_at[arn] = began
            return self.streams[arn]

    def answer(self, headers: dict[str, str], body: bytes) -> tuple[int, bytes]:
        operation, request = headers["x-amz-target"].split(".")[1], json.loads(body)
        with self.lock:
            self.calls[f"{operation} of children" if "ShardFilter" in request else operation] += 1
            turn, remainder = divmod(self.calls.total(), self.fault_every) if self.fault_every else (0, 1)
        # A client cannot repeat a CreateTable whose outcome it does not know.
        fault = None if remainder or operation == "CreateTable" else FAULTS[turn % len(FAULTS)]
        try:
            if isinstance(fault, int):
                return fault, b"<html>Try again later</html>"
            if fault:
                raise RefusalError(fault, "Rate of requests exceeds the allowed throughput")
            if self.is_key_expired:
                raise RefusalError("ExpiredTokenException", "The security token included in the request is expired")
            if isinstance(fixed := self.answers.get(operation), RefusalError):
                raise fixed
            if fixed is not None:
                return 200, json.dumps(fixed).encode()
            if operation in OPERATIONS:
                return 200, json.dumps(self.read_stream(operation, request)).encode()
            status, answer = self.forward(headers, body)
            return status, self.observe(operation, request, answer) if status == 200 else answer
        except RefusalError as refusal:
            with self.lock:
                self.refusals[f"{operation} {refusal.code}"] += 1
            error = {"__type": f"com.amazonaws.dynamodb.v20120810#{refusal.code}", "message": refusal.message}
            return 400, json.dumps(error).encode()
        except (OSError, http.client.HTTPException):
            return 502, b"<html>Bad gateway</html>"

    def observe(self, operation: str, request: Json, body: bytes) -> bytes:
        with self.lock:
            if operation == "Scan":
                self.items_read[operation] += json.loads(body)["Count"]
            if operation == "BatchGetItem":
                self.items_read[operation] += sum(len(table["Keys"]) for table in request["RequestItems"].values())
        if operation == "DescribeTable" and self.is_global:
            replicas = {"Replicas": [{"RegionName": "ap-south-1", "ReplicaStatus": "ACTIVE"}]}
            return json.dumps({"Table": json.loads(body)["Table"] | replicas}).encode()
        return body

    def read_stream(self, operation: str, request: Json) -> Json:
        arn = request.get("StreamArn") or request["ShardIterator"].split("|")[0]
        stream = self.streams.get(arn)
        # Only a reader at the tip can miss the node's new records. So a slow node need not delay a backlog.
        if not (stream and operation == "GetRecords" and stream.has_backlog(request["ShardIterator"])):
            stream = self.stream(arn)
        with self.lock:
            return OPERATIONS[operation](stream, request)

    def forward(self, headers: dict[str, str], body: bytes) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.node, timeout=30)) as connection:
            connection.request("POST", "/", body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def call_node(self, operation: str, **request: object) -> Json:
        headers = {"x-amz-target": f"{STREAMS}.{operation}", "content-type": "application/x-amz-json-1.0"}
        signed = AWSRequest("POST", f"http://{self.node}/", headers, json.dumps(request).encode())
        SigV4Auth(KEY, "dynamodb", conformance.REGION).add_auth(signed)
        status, body = self.forward(dict(signed.headers), signed.body)
        if status != 200:
            raise http.client.HTTPException(body)
        return json.loads(body)

    def follow(self, arn: str) -> None:
        """Moves the node's new records into the reshaped stream, parents before children."""
        shards = self.call_node("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
        for shard in shards:
            own, parent = (arn, shard["ShardId"]), shard.get("ParentShardId")
            after = self.positions.get(own, "")
            if after is None or (parent and self.positions.get((arn, parent), "") is not None):
                continue
            start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": after}
            start = start if after else {"ShardIteratorType": "TRIM_HORIZON"}
            iterator = self.call_node("GetShardIterator", StreamArn=arn, ShardId=shard["ShardId"], **start)
            page = self.call_node("GetRecords", **iterator)
            for record in page["Records"]:
                self.positions[own] = record["dynamodb"]["SequenceNumber"]
                if self.is_global:
                    record.pop("userIdentity", None)
                if record["dynamodb"]["Keys"].get("id", {}).get("S") not in self.lost_ids:
                    with self.lock:
                        self.streams[arn].append(record)
            if not page.get("NextShardIterator"):
                self.positions[own] = None


@contextlib.contextmanager
def amazon_before(node: str, shape: Shape | None = None) -> Iterator[Amazon]:
    amazon = Amazon(node, shape or Shape())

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
            if len(body) < length:
                raise ConnectionResetError
            headers = {name.lower(): value for name, value in self.headers.items()}
            status, answer = amazon.answer(headers, body) if self.path == "/" else (404, b"")
            self.send_response(status)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with Server(("127.0.0.1", 0), Requests) as server:
        amazon.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield amazon
        finally:
            server.shutdown()
