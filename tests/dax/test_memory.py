"""A cache that is full of small items takes about the memory that it counts."""

import http.server
import json
import pathlib
import re
import socket
import sys
import threading
import urllib.request

import pytest
from caches import Cache

pytestmark = [pytest.mark.extended, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

SIZE_BYTES = 12 << 20
BATCH = 100
PREAMBLE = b"\x67J7yne5G\x00\x50aaaaaaaaaaaaaaaa\xa1\x69UserAgent\x75DaxPythonClient-2.1.0\x00"
PAYLOAD = "x" * 90


class Store(http.server.BaseHTTPRequestHandler):
    """Has an item of 100 bytes for every key. A real store would take most of the test's time."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        keys = request.get("RequestItems", {}).get("orders", {}).get("Keys", [])
        table = {
            "TableId": "orders",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        }
        text = json.dumps(
            {"Table": table, "Responses": {"orders": [{**key, "v": {"S": PAYLOAD}} for key in keys]}}
        ).encode()
        self.send_response(200 if self.path == "/" else 404)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_: object) -> None:
        pass


def read_both_ways(cache: Cache, native: socket.socket, batch: int) -> None:
    """Fills a batch of items, and reads each over the native protocol, which changes the encoding of its entry."""
    names = [f"{batch * BATCH + number:08}" for number in range(BATCH)]
    body = json.dumps({"RequestItems": {"orders": {"Keys": [{"pk": {"S": name}} for name in names]}}}).encode()
    headers = {"x-amz-target": "DynamoDB_20120810.BatchGetItem", "content-type": "application/x-amz-json-1.0"}
    urllib.request.urlopen(urllib.request.Request(cache.url, body, headers), timeout=60).read()
    native.sendall(b"".join(b"\x01\x1a\x0f\xb0\xcc\x6a\x46orders\x48" + name.encode() + b"\xf6" for name in names))
    answers = b""
    while answers.count(PAYLOAD.encode()) < BATCH:
        answers += native.recv(1 << 16) or pytest.fail(f"the connection was closed after {answers[-200:]!r}")


def heap_bytes(cache: Cache) -> int:
    status = pathlib.Path(f"/proc/{cache.process.pid}/status").read_text()
    return int(re.findall(r"RssAnon:\s+(\d+) kB", status)[0]) << 10


def test_small_items_take_at_most_a_quarter_more_than_they_count(tmp_path: pathlib.Path) -> None:
    store = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Store)
    threading.Thread(target=store.serve_forever, daemon=True).start()
    flags = [f"--cache-size-bytes={SIZE_BYTES}", "--query-ttl-millis=0"]
    with Cache(tmp_path, f"http://127.0.0.1:{store.server_port}", *flags) as cache:
        host, port = cache.address.split(":")
        with socket.create_connection((host, int(port)), timeout=60) as native:
            native.sendall(PREAMBLE)
            for batch in range(10):
                read_both_ways(cache, native, batch)
            heap, counted = heap_bytes(cache), cache.metric("item_cache_size_bytes")
            while cache.metric("evicted_bytes_total") == 0:
                batch += 1
                read_both_ways(cache, native, batch)
        ratio = (heap_bytes(cache) - heap) / (cache.metric("item_cache_size_bytes") - counted)
    store.shutdown()
    print(f"the cache takes {ratio:.2f} times what it counts")
    assert ratio <= 1.25
