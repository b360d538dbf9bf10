"""A storage node and three cache nodes in front of it that come and go, and what they have in Kubernetes beside that.

The nodes find their primary by a Lease, as in a cluster; the API server that keeps it is a few lines here.
"""

import asyncio
import contextlib
import http.server
import json
import os
import random
import threading
import time

import boto3
import programs  # noqa: F401 (scripts find `harness` only after this import)
from botocore.config import Config
from harness import START_SECONDS, DaxProxy, DevNode, free_address

NODES = ("one", "two", "three")
REGION = "us-east-1"
KEYS_OF_THE_CALLER = {"aws_access_key_id": "local", "aws_secret_access_key": "local"}


def over_json(url, attempts=2):
    config = Config(retries={"total_max_attempts": attempts}, connect_timeout=2, read_timeout=15)
    return boto3.client("dynamodb", endpoint_url=url, region_name=REGION, config=config, **KEYS_OF_THE_CALLER)


def make_table(url, name):
    client = over_json(url)
    client.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})


class ApiServer:
    """As much of a Kubernetes API server as cache nodes ask: one Lease, replaced only by who has read the last version."""

    def __init__(self, folder):
        self.lock = threading.Lock()
        self.lease = None
        self.away = False
        self.taken = 0.0
        # Each call takes so many seconds, and none is executed before that moment.
        self.latency = 0.0
        self.stalled_until = 0.0
        self.reads = self.writes = 0
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), self.handler())
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{self.server.server_port}"
        named = lambda kind, value: {f"{kind}s": [{"name": "here", kind: value}]}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "here",
            **named("cluster", {"server": url}),
            **named("user", {}),
            **named("context", {"cluster": "here", "user": "here", "namespace": "here"}),
        }
        path = folder / "kubeconfig"
        path.write_text(json.dumps(config))
        os.environ["KUBECONFIG"] = str(path)

    def handler(self):
        api = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def answer(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                status, answer = api.answer(self.command, json.loads(body or "null"))
                text = json.dumps(answer).encode()
                self.send_response(status)
                self.send_header("content-type", "application/json")
                self.send_header("content-length", str(len(text)))
                # Who has asked may have been killed meanwhile.
                with contextlib.suppress(ConnectionError):
                    self.end_headers()
                    self.wfile.write(text)

            do_GET = do_POST = do_PUT = answer

            def log_message(self, *_):
                pass

        return Handler

    def answer(self, method, body):
        time.sleep(self.latency)
        time.sleep(max(0.0, self.stalled_until - time.monotonic()))
        with self.lock:
            if self.away:
                return failure(503, "ServiceUnavailable")
            if method == "GET":
                self.reads += 1
                return (200, self.lease) if self.lease else failure(404, "NotFound")
            version = self.lease["metadata"]["resourceVersion"] if self.lease else None
            if body["metadata"].get("resourceVersion") != version:
                return failure(409, "Conflict")
            if self.holder() != body["spec"]["holderIdentity"]:
                self.taken = time.monotonic()
            body["metadata"]["resourceVersion"] = str(int(version or 0) + 1)
            self.lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", **body}
            self.writes += 1
            return (200 if version else 201), self.lease

    def holder(self):
        """The primary; empty where there is none."""
        return self.lease["spec"]["holderIdentity"] if self.lease else ""

    def listed(self, annotation):
        """The names in a list of the Lease: `in-sync` or `vouchers`."""
        annotations = self.lease["metadata"].get("annotations", {}) if self.lease else {}
        return [entry.partition("=")[0] for entry in annotations.get(f"stator.dev/{annotation}", "").split(",") if entry]


def failure(code, reason):
    return code, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": reason, "message": reason, "code": code}


class Service:
    """One address for all nodes: each connection goes to one that takes it."""

    def __init__(self, addresses):
        self.addresses = [address.split(":") for address in addresses]
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        serving = asyncio.start_server(self.relay, "127.0.0.1", 0)
        server = asyncio.run_coroutine_threadsafe(serving, self.loop).result()
        self.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def relay(self, reader, writer):
        for host, port in random.sample(self.addresses, len(self.addresses)):
            try:
                far_reader, far_writer = await asyncio.open_connection(host, port)
            except OSError:
                continue
            await asyncio.gather(self.pass_on(reader, far_writer), self.pass_on(far_reader, writer))
            return
        writer.close()

    async def pass_on(self, reader, writer):
        try:
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        except OSError:
            pass
        writer.close()


class Nodes:
    """The storage node, the cache nodes, and the API server."""

    def __init__(self, folder):
        self.folder = folder
        self.api = ApiServer(folder)
        self.store = DevNode(folder / "storage-node").start()
        self.store_url = self.store.url
        peers = {name: free_address() for name in NODES}
        shared = ["--insecure-peers", "--lease=caches", "--peers", ",".join(f"{name}={at}" for name, at in peers.items())]
        # Without a lame duck a planned stop is quick, and as abrupt as it can be.
        shared.append("--lame-duck-millis=0")
        self.caches = {
            name: DaxProxy("dev", folder / name, self.store_url, *shared, f"--node-name={name}", f"--peer-listen={at}").spawn()
            for name, at in peers.items()
        }
        self.listen = {name: cache.address for name, cache in self.caches.items()}
        for cache in self.caches.values():
            cache.wait_until_ready()

    def wait_until_in_sync(self):
        """Until every cache node but the primary may take its place at once."""
        deadline = time.monotonic() + START_SECONDS
        while len(self.api.listed("vouchers")) < len(NODES) - 1:
            if time.monotonic() > deadline:
                raise RuntimeError(f"not all replicas vouch: {self.api.lease}")
            time.sleep(0.02)

    def wait_until_in_sync_again(self):
        """The same after a fault, when the Lease may still list processes that are gone."""
        writes, deadline = self.api.writes, time.monotonic() + START_SECONDS
        while self.api.writes == writes:
            if time.monotonic() > deadline:
                raise RuntimeError(f"nobody writes {self.api.lease}")
            time.sleep(0.02)
        self.wait_until_in_sync()

    def kill(self):
        for program in [*self.caches.values(), self.store]:
            program.kill()
