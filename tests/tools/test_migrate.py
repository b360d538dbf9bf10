"""`stator migrate` between real processes. The scenarios mostly wait, so they run side by side."""

import concurrent.futures
import contextlib
import itertools
import os
import signal
import time
from collections.abc import Callable, Iterator
from functools import partial

import migrate_at_amazon
import migrate_switch
import pytest
from amazon_stream import BUSY
from cli_support import dev_node, eventually
from harness import free_ports
from migrate_support import ITEMS, Endpoint, Journal, Migration, World, item, metrics, moto_server, repeating

pytestmark = pytest.mark.extended

# The long run kills each migration in all of them, and the extended tier in one.
PHASES = ("Copying", "ReadyToSwitch", "Comparing")
SLOWLY = ("--read-units=1", "--segments=2")
INDEX = {
    "IndexName": "by-group",
    "KeySchema": [{"AttributeName": "group", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}


def between(source: str, target: str, phase: str, world: World) -> None:
    under_writes_and_kills(world.migration(source, target), phase)


def from_amazon(world: World) -> None:
    migration = world.migration()
    with migration.from_amazon(BUSY) as amazon, migration.to_amazon() as gateway:
        amazon.fault_every = gateway.fault_every = 11
        under_writes_and_kills(migration, "ReadyToSwitch")
        [stream] = amazon.streams.values()
        assert any(shard.is_read for shard in stream.closed()), "no shard has rolled over"


def under_writes_and_kills(migration: Migration, phase: str) -> None:
    kills = PHASES if "STATOR_KILL_IN_EVERY_PHASE" in os.environ else (phase,)
    source, target, name = migration.source, migration.target, migration.name
    tags, ttl = [{"Key": "team", "Value": "shop"}], {"Enabled": True, "AttributeName": "until"}
    definitions = [{"AttributeName": key, "AttributeType": "S"} for key in ("id", "group")]
    settings = {"GlobalSecondaryIndexes": [INDEX], "Tags": tags, "DeletionProtectionEnabled": True}
    source.create(name, "NEW_AND_OLD_IMAGES", AttributeDefinitions=definitions, **settings)
    source.client.update_time_to_live(TableName=name, TimeToLiveSpecification=ttl)
    journal = Journal(source, name)
    with contextlib.ExitStack() as workers:
        with repeating(journal.write):
            worker = workers.enter_context(migration.running(*(SLOWLY if "Copying" in kills else ())))
            if "Copying" in kills:
                eventually(lambda: migration.progress().get("copiedItems"))
                worker.kill()
                assert migration.progress()["phase"] == "Copying"
                worker = workers.enter_context(migration.running())
            worker.wait_until_it_says(f"migrate finish {name}")
            if "ReadyToSwitch" in kills:
                worker.kill()
                worker = workers.enter_context(migration.running())
                worker.wait_until_it_says("writers may stop now")
            journal.wait_for_writes()
        assert target.ttl(name)["TimeToLiveStatus"] == "DISABLED"
        migration.stator("finish", name, "--no-wait")
        if "Comparing" in kills:
            worker.wait_until_it_says("Comparing:")
            worker.kill()
            worker = workers.enter_context(migration.running())
        worker.ends_with(0)

    assert target.items(name) == journal.items == source.items(name)
    progress = migration.stator.json("status", name)
    # A repair would hide a fault of the copy or the replay.
    assert (progress["phase"], progress["comparison"], progress["repairedItems"]) == ("Done", "Incremental", 0)
    table = target.describe(name)
    assert [{member: index[member] for member in INDEX} for index in table["GlobalSecondaryIndexes"]] == [INDEX]
    assert table["DeletionProtectionEnabled"] and table["StreamSpecification"]["StreamViewType"] == "NEW_AND_OLD_IMAGES"
    assert target.client.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"] == tags
    assert target.ttl(name) == {"TimeToLiveStatus": "ENABLED", "AttributeName": "until"}

    # The application has moved, and a straggler writes to the source.
    moved = Journal(target, name, items=3)
    journal.write()
    before = target.items(name)
    assert "may now use" in migration.stator(*migration.arguments, "--finish").err
    assert target.items(name) == before and moved.items.items() <= before.items()


def a_provisioned_table_moves_while_ttl_deletes(world: World) -> None:
    migration = world.migration()
    source, target, name = migration.source, migration.target, migration.name
    types, units = {"id": "N", "at": "B", "rank": "S"}, {"ReadCapacityUnits": 400, "WriteCapacityUnits": 300}
    keys, ranked = (
        [{"AttributeName": "id", "KeyType": "HASH"}, {"AttributeName": key, "KeyType": "RANGE"}]
        for key in ("at", "rank")
    )
    source.create(
        name,
        KeySchema=keys,
        AttributeDefinitions=[{"AttributeName": key, "AttributeType": kind} for key, kind in types.items()],
        LocalSecondaryIndexes=[{"IndexName": "by-rank", "KeySchema": ranked, "Projection": {"ProjectionType": "ALL"}}],
        BillingMode="PROVISIONED",
        ProvisionedThroughput=units,
        TableClass="STANDARD_INFREQUENT_ACCESS",
    )
    source.client.update_time_to_live(TableName=name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
    recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": 3}
    source.client.update_continuous_backups(TableName=name, PointInTimeRecoverySpecification=recovery)
    kept = {"id": {"N": "1.5"}, "at": {"B": b"\xff"}, "rank": {"S": "a"}}
    source.client.put_item(TableName=name, Item=kept)
    # One expires each second, for longer than the migration may take.
    for second in range(100):
        expiring = {"id": {"N": "2"}, "at": {"B": bytes([second])}, "t": {"N": str(int(time.time()) + second)}}
        source.client.put_item(TableName=name, Item=expiring)

    assert "0 repaired" in migration.stator(*migration.arguments, "--finish").err
    assert target.client.scan(TableName=name, IndexName="by-rank", ConsistentRead=True)["Items"] == [kept]
    table = target.describe(name)
    assert units.items() <= table["ProvisionedThroughput"].items()
    assert table["TableClassSummary"]["TableClass"] == "STANDARD_INFREQUENT_ACCESS"
    backups = target.client.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
    assert backups["PointInTimeRecoveryDescription"]["RecoveryPeriodInDays"] == 3


def differences_are_repaired(world: World) -> None:
    migration, journal = world.filled(view=None)
    target, name = migration.target, migration.name
    # It begins after the items were written, so no record can repair those that stay as they are.
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    migration.source.client.update_table(TableName=name, StreamSpecification=stream)
    with migration.running() as worker:
        worker.wait_until_it_says("writers may stop now")
        untouched = dict(journal.items)
        for _ in range(30):
            journal.write()
        eventually(lambda: target.items(name) == journal.items)
        changed, missing, *_ = (
            key for key, value in journal.items.items() if value is untouched.get(key) and "padding" in value
        )
        target.client.put_item(TableName=name, Item=item(changed, -1))
        target.client.delete_item(TableName=name, Key={"id": {"S": missing}})
        target.client.put_item(TableName=name, Item=item("extra", 0))
        said = migration.stator("finish", name, "--full-comparison").err
        assert f"{len(journal.items)} items compared, 3 repaired (full comparison" in said
        worker.ends_with(0)
    assert target.items(name) == journal.items


def writers_that_go_on_are_reported(world: World) -> None:
    migration, journal = world.filled(view=None)
    with migration.running("--enable-stream") as worker:
        worker.wait_until_it_says("writers may stop now")
        with repeating(journal.write):
            said = migration.stator("finish", migration.name, code=1).err
        assert "writers have not stopped" in said and 'The last write was to the item {"id":{"S":"k' in said
        worker.wait_until_it_says("writers have not stopped")
        migration.stator("finish", migration.name)
        worker.ends_with(0)
    assert migration.target.items(migration.name) == journal.items


def an_application_that_moved_too_early_keeps_its_writes(world: World) -> None:
    migration, _ = world.filled()
    target, name, numbers = migration.target, migration.name, itertools.count()
    # At this rate the source's scan takes seconds, which separate the two scans of the target.
    with migration.running("--read-units=4", "--segments=1") as worker:
        worker.wait_until_it_says("writers may stop now")
        with repeating(lambda: target.client.put_item(TableName=name, Item=item(f"new{next(numbers)}", 0))):
            said = migration.stator("finish", name, "--full-comparison", code=1).err
    assert "something else writes to the target" in said
    assert len(target.items(name)) == ITEMS + next(numbers)


def a_second_process_waits_and_takes_over(world: World) -> None:
    migration, journal = world.filled()
    name, [ops] = migration.name, free_ports(1)
    with migration.running(*SLOWLY) as first:
        eventually(lambda: migration.progress().get("copiedItems"))
        with migration.running("--stay", f"--ops-listen=127.0.0.1:{ops}") as second:
            second.wait_until_it_says("another process holds the lease")
            assert "still runs" in migration.stator("delete", name, "--yes", code=1).err
            assert "choose another name" in migration.stator(*migration.arguments, "--table=other", code=1).err
            first.process.terminate()
            first.ends_with(128 + signal.SIGTERM)
            eventually(lambda: f'stator_migration_lag_seconds{{migration="{name}"}}' in metrics(ops))
            migration.stator("finish", name)
            second.wait_until_it_says("may now use")
            assert second.process.poll() is None
            second.process.terminate()
            second.ends_with(0)
    assert migration.progress()["copiedItems"] == ITEMS
    migration.stator("delete", name, "--yes")
    assert "there is no migration" in migration.stator("status", name, code=1).err
    migration.fails("has items")
    assert migration.target.items(name) == journal.items


def a_frozen_process_writes_nothing_when_it_wakes(world: World) -> None:
    migration, journal = world.filled(view=None)
    target, name = migration.target, migration.name
    with migration.running("--enable-stream") as frozen:
        frozen.wait_until_it_says("writers may stop now")
        frozen.process.send_signal(signal.SIGSTOP)
        for _ in range(10):
            journal.write()
        migration.stator(*migration.arguments, "--finish")
        for key in target.items(name):
            target.client.delete_item(TableName=name, Key={"id": {"S": key}})
        frozen.process.send_signal(signal.SIGCONT)
        frozen.ends_with(1)
        frozen.wait_until_it_says("another process has taken over")
    assert target.items(name) == {} and migration.progress()["phase"] == "Done"
    target.delete(name)
    assert "has been deleted since" in migration.stator(*migration.arguments, code=1).err


def a_replaced_table_fails(side: str, world: World) -> None:
    migration, _ = world.filled()
    with migration.running(*SLOWLY) as worker:
        worker.wait_until_it_says("Copying:")
        worker.process.terminate()
        worker.ends_with(128 + signal.SIGTERM)
    endpoint = getattr(migration, side)
    endpoint.delete(migration.name)
    migration.fails(f"the {side} table {migration.name} no longer exists")
    endpoint.create(migration.name)
    migration.fails(f"the {side} table {migration.name} is not the one")


def a_disabled_stream_fails(world: World) -> None:
    migration, _ = world.filled()
    [ops] = free_ports(1)
    with migration.running("--stay", f"--ops-listen=127.0.0.1:{ops}") as worker:
        worker.wait_until_it_says("writers may stop now")
        migration.source.client.update_table(TableName=migration.name, StreamSpecification={"StreamEnabled": False})
        worker.wait_until_it_says("stream was disabled or replaced")
        assert f'stator_migration_failed{{migration="{migration.name}"}} 1' in metrics(ops)
        assert "has failed" in migration.stator("finish", migration.name, code=1).err


def expired_records_fail(world: World) -> None:
    migration, journal = world.filled(source="forgetful")
    with migration.running(*SLOWLY) as worker:
        worker.wait_until_it_says("Copying:")
        worker.process.terminate()
        worker.ends_with(128 + signal.SIGTERM)
    journal.write()
    time.sleep(2)
    migration.fails("the copy has taken longer than", "--stream-retention-seconds=1")
    for _ in range(2):
        migration.fails("expired before they were replayed", "--finish")


def unfit_tables_are_refused_and_left_alone(world: World) -> None:
    migration = world.migration()
    source, target, name = migration.source, migration.target, migration.name
    migration.fails(f"has no table {name}")
    source.create(name, view=None)
    migration.fails("add --enable-stream")
    assert name not in target.client.list_tables()["TableNames"]

    target.create(name, AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "N"}])
    migration.fails('has the key "id" (N), but the source has "id" (S)', "--enable-stream")
    target.delete(name)
    target.create(name)
    target.client.update_time_to_live(TableName=name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
    migration.fails("has TTL on", "--enable-stream")
    others = Journal(target, name, items=1)
    migration.fails("has items", "--enable-stream")
    assert target.items(name) == others.items
    assert "LatestStreamArn" not in source.describe(name)

    itself = world.migration("stator", "stator")
    target.create(itself.name)
    itself.fails("is the source itself")
    assert "cannot be the state table" in itself.stator(*itself.arguments, "--table=stator-consumers", code=1).err
    assert "--source-endpoint" in itself.stator("run", "a", "--source-table=a", "--source-region=a", code=2).err


SCENARIOS: dict[str, Callable[[World], None]] = {
    "from_moto": partial(between, "moto", "stator", "Copying"),
    "from_a_second_stator": partial(between, "second", "stator", "Comparing"),
    "out_to_moto": partial(between, "stator", "moto", "ReadyToSwitch"),
} | {
    scenario.__name__: scenario
    for scenario in (
        from_amazon,
        *migrate_at_amazon.SCENARIOS,
        *migrate_switch.SCENARIOS,
        a_provisioned_table_moves_while_ttl_deletes,
        differences_are_repaired,
        writers_that_go_on_are_reported,
        an_application_that_moved_too_early_keeps_its_writes,
        a_second_process_waits_and_takes_over,
        a_frozen_process_writes_nothing_when_it_wakes,
        a_disabled_stream_fails,
        expired_records_fail,
        unfit_tables_are_refused_and_left_alone,
    )
}
SCENARIOS |= {f"a_replaced_{side}_fails": partial(a_replaced_table_fails, side) for side in ("source", "target")}
LONG = {
    scenario.__name__
    for scenario in (
        a_provisioned_table_moves_while_ttl_deletes,
        an_application_that_moved_too_early_keeps_its_writes,
        a_frozen_process_writes_nothing_when_it_wakes,
        *migrate_switch.LONG,
    )
}
Outcomes = dict[str, concurrent.futures.Future[None]]


@pytest.fixture(scope="module")
def outcomes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Outcomes]:
    """Starts the selected scenarios."""
    folder = tmp_path_factory.mktemp("migrate")
    selected = [test.callspec.params["scenario"] for test in request.session.items if test.module is request.module]
    with (
        dev_node(folder / "stator") as stator,
        dev_node(folder / "second", "--ttl-scan-seconds=1") as second,
        dev_node(folder / "forgetful", "--stream-retention-seconds=1") as forgetful,
        moto_server(folder / "moto.log") as moto,
        concurrent.futures.ThreadPoolExecutor(10) as pool,
    ):
        world = World(Endpoint(stator), Endpoint(second), Endpoint(moto), Endpoint(forgetful), folder)
        yield {name: pool.submit(SCENARIOS[name], world) for name in selected}


@pytest.mark.parametrize(
    "scenario", [pytest.param(name, marks=pytest.mark.long) if name in LONG else name for name in SCENARIOS]
)
def test_migration(scenario: str, outcomes: Outcomes) -> None:
    outcomes[scenario].result()
