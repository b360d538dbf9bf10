"""A cache node without a static key signs with the keys of its container's role, and renews them."""

import datetime
import http.server
import itertools
import json
import os
import pathlib
import re
import threading

import pytest
from caches import until
from harness import DaxProxy
from nodes import over_json

pytestmark = pytest.mark.extended


def test_a_node_renews_the_key_of_its_role(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    numbers, signers = itertools.count(), set()

    class Endpoint(http.server.BaseHTTPRequestHandler):
        """GET is the container's credentials endpoint, and POST the store."""

        def answer(self, status: int, body: object) -> None:
            text = json.dumps(body).encode()
            self.send_response(status)
            self.send_header("content-length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def do_GET(self) -> None:
            number, end = next(numbers), datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=4)
            key = {"AccessKeyId": f"ROLE{number}", "SecretAccessKey": "secret", "Token": f"token{number}"}
            self.answer(200, {**key, "Expiration": end.isoformat()})

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            signers.add(
                (*re.findall("Credential=([^/]+)", self.headers["authorization"]), self.headers["x-amz-security-token"])
            )
            self.answer(200 if self.path == "/" else 404, {"TableNames": []})

        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Endpoint)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, callers = f"http://127.0.0.1:{server.server_port}", tmp_path / "credentials.json"
    cache = DaxProxy("serve", tmp_path, url, f"--credentials-file={callers}")
    client = over_json(cache.url)
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", url)
    callers.write_text(
        json.dumps({"credentials": [{"accessKeyId": "local", "secretAccessKey": "local", "principal": "app"}]})
    )
    try:
        with cache.killed_at_exit():
            until("a second key", lambda: client.list_tables() and len(signers) >= 2)
    finally:
        server.shutdown()
    assert all(token == key.replace("ROLE", "token") for key, token in signers), signers
