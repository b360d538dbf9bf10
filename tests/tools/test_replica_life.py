"""How a replica copies, joins and rejoins, and what it refuses meanwhile."""

import pytest
import regions_support
from botocore.exceptions import ClientError
from regions import Region, await_active, cut, until
from regions_support import (
    TABLE,
    await_items,
    await_problem,
    await_status,
    described,
    enable_ttl,
    has_table,
    local_status,
    provisioned,
    put_all,
    small_items,
    stator,
    ttl_attribute,
)

pytestmark = pytest.mark.extended

pair, regions = regions_support.pair, regions_support.regions
ACCOUNT = {"TableName": TABLE, "Key": {"pk": {"S": "account"}}}
DEPOSIT = ACCOUNT | {"UpdateExpression": "ADD balance :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}


@pytest.mark.parametrize("has_stalled", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_copying_replica_is_creating_and_serves_no_items(pair: list[Region], has_stalled: bool) -> None:
    berlin, paris = pair
    berlin.create_table(TABLE)
    account = {"pk": {"S": "account"}, "v": {"S": "Ada"}, "balance": {"N": "1000"}}
    berlin.db.put_item(TableName=TABLE, Item=account)
    with cut([berlin]):
        stator(berlin)("replica", "create", TABLE, paris.name)
        await_problem(paris, "berlin-1 is unreachable")
        if has_stalled:
            until(lambda: "ReplicaStatusDescription" in described(paris)["Replicas"][0])
        assert described(paris)["TableStatus"] == "CREATING"
        for request in (
            lambda: paris.db.update_item(**DEPOSIT),
            lambda: paris.db.transact_write_items(TransactItems=[{"Update": DEPOSIT}]),
            lambda: paris.db.execute_statement(Statement=f"INSERT INTO {TABLE} VALUE {{'pk': 'account'}}"),
            lambda: paris.db.batch_write_item(RequestItems={TABLE: [{"DeleteRequest": {"Key": ACCOUNT["Key"]}}]}),
            lambda: paris.db.get_item(**ACCOUNT),
            lambda: paris.put(TABLE, "account", "Bob"),
            lambda: paris.items(TABLE),
        ):
            with pytest.raises(ClientError, match="ResourceNotFoundException"):
                request()
        stator(paris)("replica", "status", TABLE, code=3)

    await_status([paris], "ACTIVE")
    deposited = account | {"balance": {"N": "1001"}}
    assert paris.db.update_item(**DEPOSIT, ReturnValues="ALL_NEW")["Attributes"] == deposited
    until(lambda: berlin.db.get_item(**ACCOUNT)["Item"] == deposited)


def test_tables_join_only_when_their_shared_settings_are_equal(pair: list[Region]) -> None:
    berlin, paris = pair
    paris.create_table(TABLE, **provisioned(1))
    enable_ttl(paris, "until")
    berlin.create_table(TABLE)
    items = put_all(berlin, small_items("berlin", 3))
    stator(berlin)("replica", "join", TABLE, paris.name)
    # The command waits only briefly for the other Region, so its first verdict depends on the machine's speed.
    stator(paris)("replica", "join", TABLE, berlin.name, code=None)
    for region in pair:
        await_problem(region, "the shared settings differ")

    refusal = stator(paris)("replica", "join", TABLE, berlin.name, code=3).err
    assert "TTL is on `until` in paris-1 and off in berlin-1" in refusal
    assert "capacity is provisioned with 1 write units in paris-1 and on-demand in berlin-1" in refusal
    assert "TTL is off in berlin-1" in stator(berlin)("replica", "status", TABLE, code=3).out
    assert described(berlin)["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert (ttl_attribute(berlin), paris.items(TABLE)) == (None, {})

    paris.db.update_table(TableName=TABLE, BillingMode="PAY_PER_REQUEST")
    enable_ttl(berlin, "until")
    await_active(TABLE, pair)
    await_status(pair, "ACTIVE")
    assert paris.items(TABLE) == items


def test_a_rejoin_counts_its_changes_first_and_names_the_settings_that_it_adopts(regions: list[Region]) -> None:
    berlin, paris = regions
    kept, deleted = put_all(berlin, small_items("kept", 4)), put_all(berlin, small_items("deleted", 3))
    await_items(regions, kept | deleted)
    backup = stator(paris)("backup", TABLE).out.strip()
    stator(paris)("delete-table", TABLE, "--yes")
    until(lambda: described(berlin)["Replicas"] == [] and not has_table(paris))
    for key in deleted:
        berlin.db.delete_item(TableName=TABLE, Key={"pk": {"S": key}})
    added = put_all(berlin, small_items("added", 2))
    enable_ttl(berlin, "until")

    stator(paris)("restore", TABLE, "--backup", backup)
    assert described(paris)["TableStatus"] == "UPDATING"
    with pytest.raises(ClientError, match="ValidationException.*until it has rejoined"):
        paris.db.update_item(**DEPOSIT)
    with pytest.raises(ClientError, match="ValidationException.*until it has rejoined"):
        paris.db.delete_item(**ACCOUNT, ConditionExpression="attribute_not_exists(pk)")
    alone = put_all(paris, small_items("alone", 1))
    stator(berlin)("replica", "join", TABLE, paris.name)

    preview = stator(paris)("replica", "rejoin", TABLE, berlin.name, "--dry-run").out
    assert preview.splitlines() == [
        "Compared with berlin-1, a rejoin",
        "  removes 3 items that clients have deleted or that have expired",
        "  receives 2 items from berlin-1",
        "  sends 1 change to berlin-1",
        "  adopts the setting of berlin-1: TTL is off in paris-1 and on `until` in berlin-1",
    ]
    assert (local_status(paris)["state"], ttl_attribute(paris)) == ("Outdated", None)
    assert (berlin.items(TABLE), paris.items(TABLE)) == (kept | added, kept | deleted | alone)

    assert stator(paris)("replica", "rejoin", TABLE, berlin.name).out == preview
    await_items(regions, kept | added | alone)
    await_status(regions, "ACTIVE")
    assert ttl_attribute(paris) == ttl_attribute(berlin) == "until"
    paris.db.update_item(**DEPOSIT)
