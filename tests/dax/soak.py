"""Three cache nodes in front of a storage node, and a sidecar behind them, that come and go under the DAX clients and boto3.

    soak.py --seconds 600 [--seed N]

Each key has one writer, whose values count up; a write that got no answer may still happen, so each one is conditional
on the value before it. A reader notes what was acknowledged before it asks, and an older answer, through whatever node,
is a wrong one. Other writers make items that every node remembers as missing, and read them back everywhere. Every few
seconds a program is killed, ended, or stopped for a while, or the API server with the Lease is away. The process ends
with 1 if any answer was wrong, or if the nodes and the store do not agree when all is quiet again.

A sidecar promises less: what is written through it, it has at once; what is written elsewhere, within a second.
"""

import argparse
import collections
import os
import pathlib
import random
import signal
import sys
import tempfile
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor, wait

import botocore.session
import programs  # noqa: F401 (scripts find `harness` only after this import)
from amazondax import AmazonDaxClient
from botocore.config import Config
from harness import DaxProxy
from nodes import KEYS_OF_THE_CALLER, NODES, REGION, Nodes, Service, make_table, over_json
from remote import ANSWER_SECONDS, Hangs, NoAnswer, Remote

TABLE = "soak"
KEYS = 8
# The counter that is written through the sidecar.
NEAR = KEYS - 1
# How old an answer of the sidecar may be.
SIDECAR_SECONDS = 1
# The timeout that the manual recommends. soak.mjs and Soak.java have the same.
TIMEOUT_SECONDS = 3


def native(endpoints):
    session = botocore.session.get_session()
    session.set_credentials(*KEYS_OF_THE_CALLER.values())
    config = Config(connect_timeout=TIMEOUT_SECONDS, read_timeout=TIMEOUT_SECONDS)
    return AmazonDaxClient(session, region_name=REGION, endpoints=endpoints, config=config)


class Soak:
    def __init__(self, folder, generator):
        self.random = generator
        self.stop = threading.Event()
        self.lock = threading.Lock()
        self.counts = collections.Counter()
        self.wrong = []
        # When, and what.
        self.acknowledged = [[(0.0, 0)] for _ in range(KEYS)]
        self.nodes = Nodes(folder)
        make_table(self.nodes.store_url, TABLE)
        service = Service(self.nodes.listen.values())
        key = ["--aws-access-key-id", "local", "--aws-secret-access-key", "local"]
        self.sidecar = DaxProxy("sidecar", folder / "sidecar", service.url, *key).start()
        self.near = self.sidecar.address
        os.environ.update(
            STATOR_TABLE=TABLE,
            STATOR_DAX=service.url.replace("http:", "dax:"),
            AWS_REGION=REGION,
            **{name.upper(): value for name, value in KEYS_OF_THE_CALLER.items()},
        )
        self.remotes = [
            Remote(os.environ[f"STATOR_{name}"].split("\n"), folder / f"{name}.log") for name in ("JAVASCRIPT", "JAVA")
        ]

    def count(self, what):
        with self.lock:
            self.counts[what] += 1

    def fail(self, message):
        with self.lock:
            self.wrong.append(message)
        print(message, file=sys.stderr, flush=True)

    def clients(self):
        """One of each kind: through every node by JSON, and the native ones, which find the nodes by themselves."""
        addresses = list(self.nodes.listen.values())
        return [native(addresses), *self.remotes, *(over_json(f"http://{address}") for address in addresses)]

    def near_clients(self):
        return [native([self.near]), over_json(f"http://{self.near}")]

    def attempt(self, what, call, **arguments):
        """The answer, or `None` where there is none: a node is away, and nothing is known of what was asked."""
        try:
            answer = call(**arguments)
        except Exception as error:
            self.count(f"{what}, no answer ({type(error).__name__})")
            time.sleep(0.05)
            return None
        self.count(what)
        if answer.get("ResponseMetadata", {}).get("HTTPHeaders", {}).get("x-stator-cache") == "hit":
            self.count(f"{what}, of those over JSON a hit")
        return answer

    def at_least(self, number, age=0):
        """What was acknowledged so many seconds ago."""
        before = time.monotonic() - age
        return next(value for when, value in reversed(self.acknowledged[number]) if when <= before)

    def write(self, number):
        clients = self.near_clients() if number == NEAR else self.clients()
        value = 0
        while not self.stop.is_set():
            value += 1
            answer = self.attempt(
                "write",
                clients[(number + value // 50) % len(clients)].update_item,
                TableName=TABLE,
                Key={"pk": {"S": f"counter-{number}"}},
                UpdateExpression="SET v = :v",
                ConditionExpression="attribute_not_exists(pk) OR v < :v",
                ExpressionAttributeValues={":v": {"N": str(value)}},
            )
            if answer is not None:
                self.acknowledged[number].append((time.monotonic(), value))
            time.sleep(0.01)

    def read(self, offset):
        clients = self.clients()
        turn = offset
        while not self.stop.is_set():
            turn += 1
            number, client = turn % KEYS, clients[turn // KEYS % len(clients)]
            self.look("read" if turn % 3 else "batch", client, number, self.at_least(number))

    def read_near(self, offset):
        clients = self.near_clients()
        turn = offset
        while not self.stop.is_set():
            turn += 1
            number, client = turn % KEYS, clients[turn // KEYS % len(clients)]
            age = 0 if number == NEAR else SIDECAR_SECONDS
            self.look("read of the sidecar", client, number, self.at_least(number, age))

    def look(self, what, client, number, at_least):
        key = {"pk": {"S": f"counter-{number}"}}
        if what == "batch":
            answer = self.attempt(what, client.batch_get_item, RequestItems={TABLE: {"Keys": [key]}})
            if answer is None or answer.get("UnprocessedKeys"):
                return
            item = next(iter(answer["Responses"].get(TABLE, [])), None)
        else:
            answer = self.attempt(what, client.get_item, TableName=TABLE, Key=key)
            if answer is None:
                return
            item = answer.get("Item")
        found = int(item["v"]["N"]) if item else 0
        if found < at_least:
            self.fail(f"{what}: counter {number} was {found} after {at_least} was acknowledged")

    def appear(self, offset):
        """Items that every node has seen missing are there for everybody once their write is acknowledged."""
        clients = self.clients()
        turn = offset
        while not self.stop.is_set():
            turn += 1
            key = {"pk": {"S": f"fresh-{uuid.uuid4()}"}}
            for client in clients:
                self.attempt("missing read", client.get_item, TableName=TABLE, Key=key)
            writer, item = clients[turn % len(clients)], {**key, "v": {"N": "1"}}
            if self.attempt("first write", writer.put_item, TableName=TABLE, Item=item) is None:
                continue
            for client in clients:
                answer = self.attempt("read back", client.get_item, TableName=TABLE, Key=key)
                if answer is not None and "Item" not in answer:
                    self.fail(f"{key} was missing after its write was acknowledged")

    def disturb(self, seconds):
        until = time.monotonic() + seconds
        api = self.nodes.api
        while time.monotonic() < until:
            time.sleep(self.random.uniform(2, 6))
            program = self.random.choice([*self.nodes.caches.values(), self.nodes.store, self.sidecar, api])
            fault = self.random.choice(["killed", "ended", "stopped"])
            away = self.random.uniform(0, 4)
            if program is api:
                self.count("API server away")
                api.away = True
                time.sleep(away)
                api.away = False
                continue
            self.count(f"{program.name} {fault}")
            if fault == "stopped":
                program.signal(signal.SIGSTOP)
                time.sleep(away)
                program.signal(signal.SIGCONT)
                continue
            program.end(signal.SIGKILL if fault == "killed" else signal.SIGTERM)
            time.sleep(away)
            program.start()

    def freeze(self):
        """With the manual's timeouts, each DAX client gives a call up by itself while all nodes are frozen."""
        clients = {"Python": native(list(self.nodes.listen.values())), "JavaScript": self.remotes[0], "Java": self.remotes[1]}
        key = {"pk": {"S": "frozen"}}
        for client in clients.values():
            client.get_item(TableName=TABLE, Key=key)
        with ThreadPoolExecutor() as pool:
            for cache in self.nodes.caches.values():
                cache.signal(signal.SIGSTOP)
            calls = {name: pool.submit(client.get_item, TableName=TABLE, Key=key) for name, client in clients.items()}
            began = time.monotonic()
            for name, call in calls.items():
                call.add_done_callback(lambda _, name=name: print(f"{name} after {time.monotonic() - began:.0f} s"))
            ended, _ = wait(calls.values(), timeout=ANSWER_SECONDS)
            for cache in self.nodes.caches.values():
                cache.signal(signal.SIGCONT)
        for name, call in calls.items():
            if call not in ended or isinstance(call.exception(), Hangs):
                self.fail(f"the client for {name} waits for frozen nodes beyond its timeout")
        self.nodes.wait_until_in_sync_again()

    def quiet_answer(self, client, key):
        """Every client must answer now. That for JavaScript may lose a call to each node first, see `remote.py`."""
        for _ in NODES:
            try:
                return client.get_item(TableName=TABLE, Key=key)
            except NoAnswer:
                if client.name != "node":
                    raise
                self.count("call of the quiet that JavaScript lost")
        return client.get_item(TableName=TABLE, Key=key)

    def agree(self):
        """When all is quiet, the store has what was acknowledged, and every node answers as the store does."""
        store = over_json(self.nodes.store_url)
        self.nodes.wait_until_in_sync()
        # The client for JavaScript closes what it does not use after five seconds, but for one connection to each node.
        time.sleep(6)
        clients = self.clients() + self.near_clients()
        for number in range(KEYS):
            key = {"pk": {"S": f"counter-{number}"}}
            held = store.get_item(TableName=TABLE, Key=key, ConsistentRead=True).get("Item")
            at_least = self.at_least(number)
            if int((held or {"v": {"N": "0"}})["v"]["N"]) < at_least:
                self.fail(f"counter {number}: {at_least} was acknowledged, the store has {held}")
            for client in clients:
                if self.quiet_answer(client, key).get("Item") != held:
                    self.fail(f"counter {number}: a node answers otherwise than the store, which has {held}")

    def run(self, seconds):
        self.freeze()
        work = [(self.write, number) for number in range(KEYS)]
        work += [(self.read, number) for number in range(4)] + [(self.appear, number) for number in range(2)]
        work += [(self.read_near, number) for number in range(2)]
        threads = [threading.Thread(target=target, args=(number,)) for target, number in work]
        for thread in threads:
            thread.start()
        try:
            self.disturb(seconds)
        finally:
            self.stop.set()
            for thread in threads:
                thread.join()
        self.agree()
        for what, count in sorted(self.counts.items()):
            print(f"{count:9} {what}")
        print(f"{self.nodes.api.lease['spec']['leaseTransitions']:9} primaries")
        wanted = ("write", "read", "batch", "first write", "read back", "read of the sidecar, of those over JSON a hit")
        print(f"{len(self.wrong):9} wrong answers")
        return not self.wrong and all(self.counts[what] for what in wanted)

    def end(self):
        for remote in self.remotes:
            remote.end()
        self.sidecar.kill()
        self.nodes.kill()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        soak = Soak(pathlib.Path(folder), random.Random(options.seed))
        try:
            right = soak.run(options.seconds)
        finally:
            soak.end()
    sys.stdout.flush()
    # Threads of the DAX client go on until the process ends, and have much to say of an interpreter that shuts down.
    os._exit(0 if right else 1)


main()
