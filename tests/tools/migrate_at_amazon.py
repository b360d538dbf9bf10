"""Scenarios of `test_migrate.py` in which the source behaves as Amazon documents."""

import time

from amazon_stream import A_DAY, Shape
from cli_support import eventually
from harness import free_ports
from migrate_support import WORKER_SECONDS, World, metrics


def the_lag_is_unknown_behind_empty_pages(world: World) -> None:
    migration, journal = world.filled(view=None)
    name, [ops] = migration.name, free_ports(1)
    with migration.from_amazon(Shape(partitions=1, history=[1400, 1300, 1200, 1100])) as amazon:
        stream = amazon.stream(migration.source.enable_stream(name))
        stream.holds_closed_shards = True
        stream.open[0].slots += [None] * 40
        with migration.running(f"--ops-listen=127.0.0.1:{ops}") as worker:
            worker.wait_until_it_says("Replaying:")
            journal.put("late", 1)
            eventually(lambda: stream.closed()[0].calls > 30)
            # The reader's status reaches the progress within two rounds.
            time.sleep(4)
            assert "ReadyToSwitch" not in worker.log.read_text()
            assert "lagMillis" not in migration.progress() and "stator_migration_lag_seconds{" not in metrics(ops)
            stream.holds_closed_shards = False
            eventually(lambda: "lagMillis" in migration.progress() and stream.open[0].calls, WORKER_SECONDS)
            assert "late" in migration.target.items(name)
            worker.wait_until_it_says("writers may stop now")


def the_last_day_is_skipped_and_only_a_wanted_shard_is_missed(world: World) -> None:
    migration, journal = world.filled(view=None)
    with migration.from_amazon(Shape(partitions=1, history=A_DAY, history_empty_pages=1)) as amazon:
        stream = amazon.stream(migration.source.enable_stream(migration.name))
        with migration.running() as worker:
            worker.wait_until_it_says("writers may stop now")
            calls_in_history = [shard.calls for shard in stream.closed()]
            with amazon.lock:
                stream.remove(stream.roll_over(0))
            journal.put("late", 1)
            eventually(lambda: "late" in migration.target.items(migration.name) or worker.process.poll())
            assert (calls_in_history, worker.process.poll()) == ([0] * 6, None)
            eventually(
                lambda: any(
                    '"after"' in it["json"]["S"] for it in migration.entries().values() if "shardId" in it["json"]["S"]
                )
            )
            with amazon.lock:
                stream.remove(stream.roll_over(0))
            worker.wait_until_it_says("expired before they were replayed")


def expiries_of_another_region_are_no_writes(world: World) -> None:
    """The stream has no old images, so the target's items must tell."""
    migration, _ = world.filled(items=1)
    source, name = migration.source, migration.name
    source.client.update_time_to_live(TableName=name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
    # One expires each second, for longer than the migration may take.
    for first in range(0, WORKER_SECONDS, 25):
        now = int(time.time())
        items = [{"id": {"S": str(n)}, "t": {"N": str(now + n)}} for n in range(first, first + 25)]
        source.client.batch_write_item(RequestItems={name: [{"PutRequest": {"Item": it}} for it in items]})
    with migration.from_amazon() as amazon, migration.running() as worker:
        amazon.is_global = True
        worker.wait_until_it_says("writers may stop now")
        assert "0 repaired" in migration.stator("finish", name).err


def an_outage_is_reported_while_it_lasts(world: World) -> None:
    migration, journal = world.filled(view=None)
    name, [ops] = migration.name, free_ports(1)
    with migration.from_amazon() as amazon, migration.to_amazon() as target:
        stream = amazon.stream(migration.source.enable_stream(name))
        with migration.running("--read-units=5", "--segments=1", f"--ops-listen=127.0.0.1:{ops}") as worker:

            def check_outage(words: str) -> None:
                worker.wait_until_it_says(words)
                eventually(lambda: words in migration.progress().get("message", ""))
                assert words in migration.stator("status", name, code=3).out
                assert f'stator_migration_outage{{migration="{name}"}} 1' in metrics(ops)

            worker.wait_until_it_says("Copying:")
            amazon.is_key_expired = True
            check_outage("ExpiredTokenException")
            amazon.is_key_expired, target.is_key_expired = False, True
            worker.wait_until_it_says("cannot use the state table: ExpiredTokenException")
            target.is_key_expired = False
            worker.wait_until_it_says("writers may stop now")
            stream.other_readers = 2
            check_outage("only two readers")
            stream.other_readers = 1
            eventually(
                lambda: migration.progress()["phase"] == "ReadyToSwitch" and "message" not in migration.progress()
            )
            worker.stop()
        with migration.running("--finish") as worker:
            worker.ends_with(0)
    assert "the replay fail" not in worker.log.read_text()
    assert migration.target.items(name) == journal.items


SCENARIOS = (
    the_lag_is_unknown_behind_empty_pages,
    the_last_day_is_skipped_and_only_a_wanted_shard_is_missed,
    expiries_of_another_region_are_no_writes,
    an_outage_is_reported_while_it_lasts,
)
