"""Scenarios of `test_migrate.py` about the writers' pause, and about what `Done` says. They count reads, not time."""

import contextlib
import json
from collections.abc import Callable, Iterator

from amazon import Amazon
from amazon_stream import RefusalError, Shape
from cli_support import eventually
from conftest import conformance
from migrate_support import ITEMS, WORKER_SECONDS, Journal, Json, Migration, Worker, World, item, repeating


@contextlib.contextmanager
def replaying(migration: Migration, *flags: str) -> Iterator[tuple[Amazon, Worker, Callable[[], None]]]:
    """Runs a migration until it has copied the items. Its scans wait until the yielded function ends the lag."""
    with migration.from_amazon(Shape(partitions=1, history=[2, 1], history_empty_pages=1)) as amazon:
        stream = amazon.stream(migration.source.enable_stream(migration.name))
        stream.holds_closed_shards = True

        def catch_up() -> None:
            stream.holds_closed_shards = False

        with migration.running(*flags) as worker:
            worker.wait_until_it_says("Replaying:")
            yield amazon, worker, catch_up


@contextlib.contextmanager
def ready(migration: Migration, before_the_scans: Callable[[], object], *flags: str) -> Iterator[tuple[Amazon, Worker]]:
    """Runs a migration until the writers may stop. Its stream has no records of the first items."""
    with replaying(migration, *flags) as (amazon, worker, catch_up):
        before_the_scans()
        catch_up()
        worker.wait_until_it_says("writers may stop now")
        yield amazon, worker


def wait_until_equal(migration: Migration, journal: Journal) -> None:
    eventually(lambda: migration.target.items(migration.name) == journal.items)


def the_pause_follows_the_changes_also_after_a_kill(world: World) -> None:
    migration, journal = world.filled(view=None, items=200)
    target, name = migration.target, migration.name
    with ready(migration, lambda: target.client.put_item(TableName=name, Item=item("k0", -1))) as (amazon, worker):
        assert "Their pause will last about" in worker.log.read_text()
        for key in ("k1", "k2", "new", "k1"):
            journal.put(key, journal.random.randrange(1, 10**9))
        eventually(lambda: target.items(name) | {"k0": journal.items["k0"]} == journal.items)
        eventually(lambda: migration.progress()["phase"] == "ReadyToSwitch")
        eventually(lambda: "Their pause will last about" in migration.stator("status", name).out)
        worker.kill()
        amazon.items_read.clear()
        said = migration.stator(*migration.arguments, "--finish").err
    # The item that differed is read twice more: to confirm it, and to repair it.
    assert amazon.items_read == {"BatchGetItem": 4 + 2}
    assert "200 items compared, 1 repaired (incremental comparison, with 4 items read again" in said
    assert target.items(name) == journal.items
    assert not [entry for entry in migration.entries() if entry.startswith(("changed/", "comparison"))]


def a_stream_that_loses_a_change_is_not_trusted(world: World) -> None:
    migration, journal = world.filled(view=None)
    with ready(migration, lambda: None) as (amazon, _):
        journal.put("k1", 1)
        wait_until_equal(migration, journal)
        amazon.lost_ids = {"k1", "k2"}
        journal.put("k1", 2)
        journal.put("k2", 2)
        said = migration.stator("finish", migration.name).err
    assert "2 repaired (full comparison, because an item differs although its changes were replayed)" in said
    assert migration.target.items(migration.name) == journal.items


def only_a_full_comparison_deletes_an_item(world: World) -> None:
    migration, journal = world.filled(view=None)
    target, name = migration.target, migration.name
    with ready(migration, lambda: target.client.put_item(TableName=name, Item=item("extra", 0))):
        said = migration.stator("finish", name).err
    assert "1 repaired (full comparison, because the target has an item that the source lacks)" in said
    assert target.items(name) == journal.items


def a_repeated_finish_keeps_the_full_comparison(world: World) -> None:
    migration, journal = world.filled(view=None)
    target, name = migration.target, migration.name
    with ready(migration, lambda: None):
        target.client.put_item(TableName=name, Item=item("extra", 0))
        with repeating(lambda: journal.put("k1", journal.random.randrange(10**9))):
            assert "have not stopped" in migration.stator("finish", name, "--full-comparison", code=1).err
        assert "1 repaired (full comparison" in migration.stator("finish", name).err
    assert target.items(name) == journal.items


def a_worker_of_the_last_release_voids_the_scans_and_finish_has_its_own_rate(world: World) -> None:
    migration, _ = world.filled(view=None)
    with ready(migration, lambda: None) as (amazon, worker):
        worker.stop()
        # Such a worker stores no keys, and leaves this lease.
        lease = migration.entries()["lease"] | {"json": {"S": json.dumps({"isHeld": False})}}
        migration.target.client.put_item(TableName="stator-consumers", Item=lease)
        migration.stator("finish", migration.name, "--no-wait", "--read-units=100000")
        amazon.calls.clear()
        amazon.items_read.clear()
        said = migration.stator(*migration.arguments, "--finish", "--read-units=1", "--segments=2").err
    assert "0 repaired (full comparison" in said
    # At the rate of `run`, a page would have three items.
    assert (amazon.calls["Scan"], amazon.items_read) == (2, {"Scan": ITEMS})


def older_changes_are_read_again_before_the_stop(world: World) -> None:
    migration, _ = world.filled(view=None, items=1)
    with ready(migration, lambda: None, "--read-units=25") as (amazon, _):
        for first in range(0, 700, 25):
            puts = [{"PutRequest": {"Item": {"id": {"S": f"{n:032}"}}}} for n in range(first, first + 25)]
            migration.source.client.batch_write_item(RequestItems={migration.name: puts})
        # Ten seconds' worth of keys wait for the stop.
        eventually(lambda: amazon.items_read["BatchGetItem"] >= 700 - 250 - 50)
        eventually(lambda: migration.progress().get("comparison") == "Incremental")
        amazon.items_read.clear()
        migration.stator("finish", migration.name, "--read-units=1000")
    assert migration.progress()["rereadItems"] <= 375 and "Scan" not in amazon.items_read


def a_changed_ttl_setting_voids_the_scans(world: World) -> None:
    migration, journal = world.filled(view=None)
    with ready(migration, lambda: None):
        ttl = {"Enabled": True, "AttributeName": "unused"}
        migration.source.client.update_time_to_live(TableName=migration.name, TimeToLiveSpecification=ttl)
        said = migration.stator("finish", migration.name).err
    assert "(full comparison, because the source's TTL setting has changed)" in said
    assert migration.target.items(migration.name) == journal.items


def failed_scans_leave_the_full_comparison(world: World) -> None:
    migration, journal = world.filled(view=None)
    with replaying(migration) as (amazon, worker, catch_up):
        amazon.answers["Scan"] = RefusalError("ValidationException", "no scans today")
        catch_up()
        eventually(lambda: "no scans today" in worker.log.read_text())
        worker.wait_until_it_says("writers may stop now")
        del amazon.answers["Scan"]
        said = migration.stator("finish", migration.name).err
    assert "(full comparison, because the incremental one failed" in said
    assert migration.target.items(migration.name) == journal.items


def too_many_changed_keys_are_dropped_for_a_full_comparison(world: World) -> None:
    migration, _ = world.filled(view=None, items=1)
    keys = 17_500
    with ready(migration, lambda: None, "--read-units=25") as (_, worker):
        # 35 MB of keys.
        for first in range(0, keys, 25):
            puts = [{"PutRequest": {"Item": {"id": {"S": f"{n:02000}"}}}} for n in range(first, first + 25)]
            migration.source.client.batch_write_item(RequestItems={migration.name: puts})
        eventually(
            lambda: "too many items differ" in migration.progress().get("fullComparisonReason", ""), WORKER_SECONDS
        )
        # The batch that the replay has open stays until the end.
        eventually(lambda: sum(entry.startswith("changed/") for entry in migration.entries()) <= 1)
        with migration.stator.started("finish", migration.name, "--read-units=100000") as finish:
            worker.wait_while_it_compares(finish)
            said = finish.communicate()[1]
    assert finish.returncode == 0, said
    assert f"{keys + 1} items compared, 0 repaired (full comparison, because too many" in said


def done_lists_what_the_target_lacks(world: World) -> None:
    migration = world.migration()
    source, target, name = migration.source, migration.target, migration.name
    units = {"ReadCapacityUnits": 400, "WriteCapacityUnits": 400}
    settings: Json = {"Tags": [{"Key": "team", "Value": "shop"}], "DeletionProtectionEnabled": True}
    source.create(name, BillingMode="PROVISIONED", ProvisionedThroughput=units, **settings)
    target.create(name, view=None)
    arn = source.describe(name)["TableArn"]
    deny = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:DeleteItem", "Resource": arn}
    source.client.put_resource_policy(
        ResourceArn=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]})
    )
    source.client.update_contributor_insights(TableName=name, ContributorInsightsAction="ENABLE")
    conformance.client_of(source.url, conformance.REGION, "application-autoscaling").register_scalable_target(
        ServiceNamespace="dynamodb",
        ResourceId=f"table/{name}",
        ScalableDimension="dynamodb:table:ReadCapacityUnits",
        MinCapacity=400,
        MaxCapacity=500,
    )
    with migration.from_amazon() as amazon:
        amazon.is_global = True
        kinesis = {"KinesisDataStreamDestinations": [{"StreamArn": "audit", "DestinationStatus": "ACTIVE"}]}
        amazon.answers["DescribeKinesisStreamingDestination"] = kinesis
        amazon.answers["DescribeContinuousBackups"] = RefusalError("AccessDeniedException", "not authorized")
        assert (
            "note: not carried over: deletion protection, stream with NEW_IMAGE, replica in ap-south-1, "
            "resource policy, auto scaling (ReadCapacityUnits), Kinesis destinations (audit), "
            "contributor insights (table), tags (team=shop); unknown whether the target lacks: "
            "point-in-time recovery (the source: AccessDeniedException), consumers of the stream"
        ) in migration.stator(*migration.arguments, "--finish").err


def done_holds_only_for_its_tables(world: World) -> None:
    migration, _ = world.filled(items=1)
    name, replaced = migration.name, "has been deleted and created again, or restored"
    migration.stator(*migration.arguments, "--finish")
    migration.target.delete(name)
    migration.target.create(name)
    assert f"the table {name} {replaced}" in migration.stator("status", name, code=3).out
    assert replaced in migration.stator("finish", name, code=1).err
    migration.fails(f"the table {name} {replaced}")

    # A deletion that was interrupted leaves the checkpoints of a finished copy.
    segment = migration.entries()["segment/0"]
    migration.stator("delete", name, "--yes")
    migration.target.client.put_item(TableName="stator-consumers", Item=segment)
    migration.fails("only partly deleted")
    migration.stator("delete", name, "--yes")
    migration.stator(*migration.arguments, "--finish")
    assert len(migration.target.items(name)) == 1

    migration.source.delete(name)
    migration.stator(*migration.arguments)
    migration.source.create(name)
    migration.fails(f"the source table {name} {replaced}")


LONG = (
    only_a_full_comparison_deletes_an_item,
    older_changes_are_read_again_before_the_stop,
    a_changed_ttl_setting_voids_the_scans,
    failed_scans_leave_the_full_comparison,
    too_many_changed_keys_are_dropped_for_a_full_comparison,
)
SCENARIOS = (
    the_pause_follows_the_changes_also_after_a_kill,
    a_stream_that_loses_a_change_is_not_trusted,
    a_repeated_finish_keeps_the_full_comparison,
    a_worker_of_the_last_release_voids_the_scans_and_finish_has_its_own_rate,
    done_lists_what_the_target_lacks,
    done_holds_only_for_its_tables,
    *LONG,
)
