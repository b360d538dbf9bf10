"""Times one GetItem at the store and at the cache. Part of demo.py.

An SDK works for about a millisecond on each call, which hides the difference. So each request is built and signed once,
and then sent again and again on one open connection. The clock runs from its first byte to the last byte of the answer.
"""

import base64
import contextlib
import json
import socket
import statistics
import time
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.client import BaseClient

# The ways to read take turns, so that other work of the machine slows all of them alike.
ROUNDS = 10
READS_IN_ROUND = 100
READS_WITH_SDK = 50
SECONDS_FOR_ANSWER = 30
# The order that is read has this status.
PAID = b"paid"


class WrongAnswer(Exception):
    """A read did not return the item, so its time means nothing."""


def compare(client: BaseClient, table: str, key: dict[str, dict[str, Any]], store: str | None) -> None:
    """`client` uses the cache. Without `store`, a strongly consistent read through the cache stands for the store."""
    cache, region = client.meta.endpoint_url, client.meta.region_name
    read = {"TableName": table, "Key": key}
    with contextlib.ExitStack() as connections:

        def over_http(url: str, parameters: dict[str, Any], mark: bytes) -> Callable[[], float]:
            connection = connections.enter_context(connect(url))
            send = partial(exchange, connection, http_request(url, region, parameters), http_is_whole)
            # In a cluster of caches the first read may be a miss.
            send([PAID])
            return partial(send, [PAID, mark])

        ways = {}
        if store:
            ways["store"] = over_http(store, read, b" 200 OK")
        else:
            ways["store via cache"] = over_http(cache, {**read, "ConsistentRead": True}, b" 200 OK")
        ways["cache"] = over_http(cache, read, b"x-stator-cache: hit")
        if all("S" in value for value in key.values()):
            native = connections.enter_context(connect(cache))
            native.sendall(dax_opening(region))
            request = dax_request(table, [value["S"] for value in key.values()])
            ways["cache, DAX protocol"] = partial(exchange, native, request, dax_is_whole, [PAID])

        times = {name: [] for name in ways}
        for _ in range(ROUNDS):
            for name, way in ways.items():
                times[name] += [way() for _ in range(READS_IN_ROUND)]
    with_sdk = statistics.median(timed(partial(client.get_item, **read)) for _ in range(READS_WITH_SDK))

    print(f"\nthe same GetItem {ROUNDS * READS_IN_ROUND:,} times each, on an open connection without an SDK")
    print(" " * 18 + "".join(f"{name:>{width(name)}}" for name in times))
    for title, figure in [("median", statistics.median), ("99th percentile", percentile_99), ("fastest", min)]:
        print(f"  {title:16}" + "".join(f"{figure(took):{width(name) - 3},.0f} µs" for name, took in times.items()))
    print(f"with boto3's own work, the median of the cache is {with_sdk:,.0f} µs")


def width(column: str) -> int:
    return max(len(column), 10) + 3


def percentile_99(values: list[float]) -> float:
    return statistics.quantiles(values, n=100)[98]


def timed(call: Callable[[], object]) -> float:
    start = time.perf_counter_ns()
    call()
    return (time.perf_counter_ns() - start) / 1000


def connect(url: str) -> socket.socket:
    parts = urlsplit(url)
    connection = socket.create_connection((parts.hostname, parts.port or 80), SECONDS_FOR_ANSWER)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def exchange(connection: socket.socket, request: bytes, is_whole: Callable[[bytes], bool], marks: list[bytes]) -> float:
    """Returns the microseconds until the answer, which must contain all `marks`."""
    answer = b""
    start = time.perf_counter_ns()
    connection.sendall(request)
    while True:
        part = connection.recv(65536)
        end = time.perf_counter_ns()
        answer += part
        if not part or is_whole(answer):
            break
    if not part or not all(mark in answer for mark in marks):
        raise WrongAnswer(f"expected an answer with {marks}, and got {answer!r}")
    return (end - start) / 1000


def signer(service: str, region: str) -> SigV4Auth:
    return SigV4Auth(boto3.Session().get_credentials().get_frozen_credentials(), service, region)


def http_request(url: str, region: str, parameters: dict[str, Any]) -> bytes:
    body = json.dumps(parameters, default=lambda binary: base64.b64encode(binary).decode()).encode()
    headers = {
        "Host": urlsplit(url).netloc,
        "Content-Type": "application/x-amz-json-1.0",
        "Content-Length": str(len(body)),
        "X-Amz-Target": "DynamoDB_20120810.GetItem",
    }
    request = AWSRequest("POST", url, headers, body)
    signer("dynamodb", region).add_auth(request)
    lines = ["POST / HTTP/1.1", *(f"{name}: {value}" for name, value in request.headers.items()), "", ""]
    return "\r\n".join(lines).encode() + body


def http_is_whole(answer: bytes) -> bool:
    head, blank_line, body = answer.partition(b"\r\n\r\n")
    if not blank_line:
        return False
    length = head.lower().partition(b"\r\ncontent-length:")[2].partition(b"\r\n")[0]
    return len(body) >= int(length or 0)


def dax_opening(region: str) -> bytes:
    """Neither part has an answer (docs/internals/dax-protocol.md, "authorizeConnection")."""
    request = AWSRequest("POST", "https://dax.amazonaws.com/")
    auth = signer("dax", region)
    auth.add_auth(request)
    signature = request.headers["Authorization"].rpartition("=")[2]
    del request.headers["Authorization"]
    signed = auth.string_to_sign(request, auth.canonical_request(request)).encode()
    preamble = cbor("J7yne5G", 0, None) + b"\xa1" + cbor("UserAgent", "stator-demo", 0)
    return preamble + cbor(1, 1489122155, auth.credentials.access_key, signature, signed, auth.credentials.token, None)


def dax_request(table: str, key: list[str]) -> bytes:
    """A GetItem by a key of one or two strings (docs/internals/dax-protocol.md, "Keys")."""
    return cbor(1, 263244906, table.encode(), cbor(*key[:-1]) + key[-1].encode(), None)


def dax_is_whole(answer: bytes) -> bool:
    """An item comes as `[] {0: bytes}`. Whatever else arrives counts as whole, and then fails the check."""
    opening = b"\x80\xa1\x00"
    if not opening.startswith(answer[:3]):
        return True
    if len(answer) < 4:
        return False
    length = answer[3] & 0x1F
    digits = 0 if length < 24 else 1 << (length - 24)
    return len(answer) >= 4 + digits + (int.from_bytes(answer[4 : 4 + digits], "big") if digits else length)


def cbor(*values: int | str | bytes | None) -> bytes:
    def head(major: int, number: int) -> bytes:
        return bytes([major << 5 | number]) if number < 24 else bytes([major << 5 | 26]) + number.to_bytes(4, "big")

    encoded = b""
    for value in values:
        if value is None:
            encoded += b"\xf6"
        elif isinstance(value, int):
            encoded += head(0, value)
        elif isinstance(value, bytes):
            encoded += head(2, len(value)) + value
        else:
            encoded += head(3, len(value.encode())) + value.encode()
    return encoded
