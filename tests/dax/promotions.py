"""How long it takes until a replica is the primary: that one is killed, over and over.

    promotions.py --kills 20

Printed are the times from the kill until another node has the Lease, and until a write through a node that was there is
acknowledged. What was acknowledged before must be read through both nodes that are left, or the process ends with 1.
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


def put(client, value):
    client.put_item(TableName=TABLE, Item={"pk": {"S": "counter"}, "v": {"N": str(value)}})


def get(client):
    return int(client.get_item(TableName=TABLE, Key={"pk": {"S": "counter"}})["Item"]["v"]["N"])


def kill(nodes, turn):
    """Kills the primary; the seconds until there is another, and until a write is acknowledged."""
    nodes.wait_until_in_sync()
    # Anywhere between two promises.
    time.sleep(random.uniform(0, 0.5))
    primary = nodes.api.holder()
    left = [over_json(f"http://{address}", attempts=1) for name, address in nodes.listen.items() if name != primary]
    put(left[0], 2 * turn)
    killed = time.monotonic()
    nodes.caches[primary].end(signal.SIGKILL)
    found = [get(client) for client in left]
    if found != [2 * turn] * 2:
        sys.exit(f"{found} was read after {2 * turn} had been acknowledged")
    while True:
        try:
            put(left[0], 2 * turn + 1)
            break
        except Exception as error:
            print(f"  {type(error).__name__}", file=sys.stderr)
            time.sleep(0.02)
    written = time.monotonic() - killed
    while nodes.api.holder() == primary:
        time.sleep(0.01)
    promoted = nodes.api.taken - killed
    print(f"{primary} killed: {nodes.api.holder()} after {promoted:.2f} s, a write after {written:.2f} s", flush=True)
    nodes.caches[primary].start()
    nodes.caches[primary].wait_until_ready()
    return promoted, written


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--kills", type=int, default=20)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        nodes = Nodes(pathlib.Path(folder))
        try:
            make_table(nodes.store_url, TABLE)
            times = [kill(nodes, turn) for turn in range(options.kills)]
        finally:
            nodes.kill()
    for what, seconds in zip(("promotion", "write"), zip(*times)):
        shown = (f"{of(seconds):.2f}" for of in (min, statistics.median, max))
        print(f"{what}: min/median/max {'/'.join(shown)} s")


main()
