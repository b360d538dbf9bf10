"""`cargo xtask demo --regions 2`: a write arrives, the line is cut, writes conflict, and the Regions converge."""

import argparse
import contextlib
import pathlib
import signal
import tempfile
import time

from regions import Region, cut, paired, until, unused_ports

TABLE = "seats"


def show(regions: list[Region]) -> None:
    for region in regions:
        print(f"  {region.name:9} {dict(sorted(region.items(TABLE).items()))}")


def demo(regions: list[Region]) -> None:
    berlin, paris = regions
    berlin.create_table(TABLE)
    berlin.replicate(TABLE, paris)
    print(f"the table {TABLE} is in berlin-1 and paris-1, with 50 ms for a round trip between them")
    berlin.put(TABLE, "12A", "Ada")
    written = time.monotonic()
    until(lambda: paris.items(TABLE))
    print(f"\na write in berlin-1 was seen in paris-1 after {(time.monotonic() - written) * 1000:.0f} ms")
    show(regions)
    with cut(regions):
        print("\nthe line is cut; berlin-1 gives 14C to Bob and frees 12A, and then paris-1 gives 14C to Cleo")
        berlin.put(TABLE, "14C", "Bob")
        berlin.db.delete_item(TableName=TABLE, Key={"pk": {"S": "12A"}})
        paris.put(TABLE, "14C", "Cleo")
        until(lambda: berlin.link(TABLE).get("state") == "Unreachable")
        show(regions)
    until(lambda: berlin.items(TABLE) == paris.items(TABLE))
    print("\nthe line is back, and the last writer has won in both Regions")
    show(regions)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first-port", type=int, required=True)
    parser.add_argument("--once", action="store_true")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        tempfile.TemporaryDirectory() as folder,
        paired(pathlib.Path(folder), unused_ports(options.first_port)) as regions,
    ):
        demo(regions)
        if not options.once:
            print("\nserving until Ctrl-C, which deletes the data; key and secret are the Region's name")
            for region in regions:
                print(f"  {region.name:9} DynamoDB API {region.url('api')}  console {region.url('admin')}/console/")
            signal.pause()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
