"""How long it takes until a replica is the primary: that one is killed or stopped, over and over.

    promotions.py --kills 20

Printed are the times from the signal until another node has the Lease, and the longest pause between the writes through a
node that was there. What was acknowledged before must be read through both nodes that are left, or the process ends with 1.
"""

import argparse
import pathlib
import random
import signal
import statistics
import sys
import tempfile
import time

from nodes import Nodes, make_table, over_json

TABLE = "promotions"
# The writes go on for so long after the promotion, while the other replica joins.
SETTLED_SECONDS = 0.5


def put(client, value):
    client.put_item(TableName=TABLE, Item={"pk": {"S": "counter"}, "v": {"N": str(value)}})


def get(client):
    return int(client.get_item(TableName=TABLE, Key={"pk": {"S": "counter"}})["Item"]["v"]["N"])


def check(clients, value):
    found = [get(client) for client in clients]
    if found != [value] * len(clients):
        sys.exit(f"{found} was read after {value} had been acknowledged")


def write_on(client, value):
    """Retries until the write is acknowledged, and returns that moment."""
    while True:
        try:
            put(client, value)
            return time.monotonic()
        except Exception as error:
            print(f"  {type(error).__name__}", file=sys.stderr)
            time.sleep(0.02)


def end(nodes, how):
    """Ends the primary. Returns the seconds until there is another, and the longest pause of writes meanwhile."""
    nodes.wait_until_in_sync()
    # Anywhere between two promises.
    time.sleep(random.uniform(0, 0.5))
    primary = nodes.api.holder()
    left = [over_json(f"http://{address}", attempts=1) for name, address in nodes.listen.items() if name != primary]
    value = random.randrange(2**32)
    put(left[0], value)
    ended = written = time.monotonic()
    nodes.caches[primary].signal(how)
    check(left, value)
    pause = 0.0
    while nodes.api.holder() in (primary, "") or written < nodes.api.taken + SETTLED_SECONDS:
        value += 1
        before, written = written, write_on(left[0], value)
        pause = max(pause, written - before)
    check(left, value)
    promoted = nodes.api.taken - ended
    print(f"{primary}, {how.name}: {nodes.api.holder()} after {promoted:.2f} s, pause {pause:.2f} s", flush=True)
    nodes.caches[primary].process.wait()
    nodes.caches[primary].start()
    return promoted, pause


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--kills", type=int, default=20)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        nodes = Nodes(pathlib.Path(folder))
        try:
            make_table(nodes.store_url, TABLE)
            times = {how: [end(nodes, how) for _ in range(options.kills)] for how in (signal.SIGKILL, signal.SIGTERM)}
        finally:
            nodes.kill()
    for how, rounds in times.items():
        for what, seconds in zip(("promotion", "pause of writes"), zip(*rounds)):
            shown = (f"{of(seconds):.2f}" for of in (min, statistics.median, max))
            print(f"{how.name}, {what}: min/median/max {'/'.join(shown)} s")


main()
