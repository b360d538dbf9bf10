"""`ReplicaUpdates` between the Regions of `dev`."""

import time

import pytest
from conftest import REGION, create_table
from harness import DaxProxy
from test_regions import OTHER, both, client_of, names  # noqa: F401

KEY = {"pk": {"S": "a"}}


def until(condition):
    deadline = time.monotonic() + 60
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return value


def described(client, name):
    return client.describe_table(TableName=name)["Table"]


def change(client, name, action, region=OTHER, **members):
    updates = [{action: {"RegionName": region, **members}}]
    return client.update_table(TableName=name, ReplicaUpdates=updates)["TableDescription"]


def await_active(clients, name):
    for client in clients:
        until(lambda client=client: described(client, name)["TableStatus"] == "ACTIVE")


def value(client, name, consistent=True):
    return client.get_item(TableName=name, Key=KEY, ConsistentRead=consistent).get("Item", {}).get("v", {}).get("S")


def put(client, name, text):
    client.put_item(TableName=name, Item=KEY | {"v": {"S": text}})


def delete(clients, name):
    home, away = clients
    assert change(home, name, "Delete")["Replicas"][0]["ReplicaStatus"] == "DELETING"
    until(lambda: described(home, name)["Replicas"] == [] and name not in names(away))
    home.delete_table(TableName=name)


def test_the_life_of_a_replica(both, refused):  # noqa: F811
    home, away = both
    name = create_table(home)
    put(home, name, "before")
    answer = change(home, name, "Create")
    assert (answer["TableStatus"], answer["Replicas"][0]["ReplicaStatus"]) == ("UPDATING", "CREATING")
    await_active(both, name)
    for client, other in ((home, OTHER), (away, REGION)):
        table = described(client, name)
        mode = {"GlobalTableSettingsReplicationMode": "ENABLED_WITH_OVERRIDES"}
        assert table["Replicas"] == [{"RegionName": other, "ReplicaStatus": "ACTIVE"} | mode]
        assert table["GlobalTableVersion"] == "2019.11.21"
        assert table["StreamSpecification"]["StreamViewType"] == "NEW_AND_OLD_IMAGES"
    assert value(away, name) == "before"
    away.transact_write_items(TransactItems=[{"Put": {"TableName": name, "Item": KEY | {"v": {"S": "away"}}}}])
    until(lambda: value(home, name) == "away")
    home.delete_item(TableName=name, Key=KEY)
    until(lambda: value(away, name) is None)

    exists = f"Failed to create a the new replica of table with name: ‘{name}’ because one or more replicas already existed as tables."
    assert refused(change, home, name, "Create").message == exists
    assert "acted as a source region" in refused(home.delete_table, TableName=name).message
    assert "did not create it" in refused(change, away, name, "Delete", REGION).message
    assert (
        "Disabling Stream"
        in refused(away.update_table, TableName=name, StreamSpecification={"StreamEnabled": False}).message
    )
    away.update_table(TableName=name, DeletionProtectionEnabled=True)
    assert "protected against deletion" in refused(change, home, name, "Delete").message
    assert not described(home, name)["DeletionProtectionEnabled"]
    away.update_table(TableName=name, DeletionProtectionEnabled=False)
    delete(both, name)


def test_shared_settings_follow_and_read_capacity_does_not(both):  # noqa: F811
    home, away = both

    def units(read, write):
        return {"ReadCapacityUnits": read, "WriteCapacityUnits": write}

    def has_units(client, read, write):
        return units(read, write).items() <= described(client, name)["ProvisionedThroughput"].items()

    def index_states(client):
        return [index["IndexStatus"] for index in described(client, name).get("GlobalSecondaryIndexes", [])]

    name = create_table(home, BillingMode="PROVISIONED", ProvisionedThroughput=units(50, 50))
    put(home, name, "indexed")
    change(home, name, "Create", ProvisionedThroughputOverride={"ReadCapacityUnits": 70})
    await_active(both, name)
    home.update_table(TableName=name, ProvisionedThroughput=units(60, 90))
    until(lambda: has_units(away, 70, 90))
    change(home, name, "Update", ProvisionedThroughputOverride={"ReadCapacityUnits": 80})
    until(lambda: has_units(away, 80, 90))
    assert has_units(home, 60, 90)

    index: dict[str, object] = {"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}]}
    index |= {"Projection": {"ProjectionType": "ALL"}, "ProvisionedThroughput": units(50, 50)}
    definitions = [{"AttributeName": "v", "AttributeType": "S"}]
    away.update_table(TableName=name, AttributeDefinitions=definitions, GlobalSecondaryIndexUpdates=[{"Create": index}])
    home.update_time_to_live(TableName=name, TimeToLiveSpecification={"AttributeName": "until", "Enabled": True})
    until(lambda: index_states(home) == index_states(away) == ["ACTIVE"])
    assert home.scan(TableName=name, IndexName="by-v")["Count"] == 1
    until(lambda: away.describe_time_to_live(TableName=name)["TimeToLiveDescription"].get("AttributeName") == "until")
    away.update_table(TableName=name, BillingMode="PAY_PER_REQUEST")
    until(lambda: has_units(home, 0, 0))
    home.update_table(TableName=name, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-v"}}])
    until(lambda: index_states(home) == index_states(away) == [])
    delete(both, name)


def test_a_new_replica_has_all_indexes_and_overrides_those_that_it_names(both, refused):  # noqa: F811
    home, away = both
    units = {"ReadCapacityUnits": 50, "WriteCapacityUnits": 50}
    index: dict[str, object] = {"KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}]}
    index |= {"Projection": {"ProjectionType": "ALL"}, "ProvisionedThroughput": units}
    name = create_table(
        home,
        extra=[{"AttributeName": "v", "AttributeType": "S"}],
        BillingMode="PROVISIONED",
        ProvisionedThroughput=units,
        GlobalSecondaryIndexes=[index | {"IndexName": index_name} for index_name in ("named", "other")],
    )

    def override(read_units):
        return [{"IndexName": "named", "ProvisionedThroughputOverride": {"ReadCapacityUnits": read_units}}]

    def read_units(client):
        indexes = described(client, name)["GlobalSecondaryIndexes"]
        return {one["IndexName"]: one["ProvisionedThroughput"]["ReadCapacityUnits"] for one in indexes}

    unknown = refused(change, home, name, "Create", GlobalSecondaryIndexes=[{"IndexName": "unknown"}])
    assert unknown.code == "ValidationException" and "no global secondary index unknown" in unknown.message
    # An index that is named without an override changes nothing.
    indexes = [*override(70), {"IndexName": "other"}]
    change(home, name, "Create", GlobalSecondaryIndexes=indexes)
    await_active(both, name)
    until(lambda: read_units(away) == {"named": 70, "other": 50})
    assert described(home, name)["Replicas"][0]["GlobalSecondaryIndexes"] == indexes
    change(home, name, "Update", GlobalSecondaryIndexes=override(80))
    until(lambda: read_units(away) == {"named": 80, "other": 50})
    assert read_units(home) == {"named": 50, "other": 50}
    delete(both, name)


def test_a_disassociated_replica_hands_its_writes_over_and_becomes_an_ordinary_table(both, refused):  # noqa: F811
    home, away = both
    name = create_table(home)
    assert "DisassociationProtectionEnabled" not in described(home, name)
    unprotect = {"TableName": name, "DisassociationProtectionEnabled": False}
    assert "needs a table with replicas" in refused(home.update_table, **unprotect).message
    change(home, name, "Create")
    await_active(both, name)

    def protections():
        return [described(client, name).get("DisassociationProtectionEnabled") for client in both]

    mode = {"DisassociationMode": "WAIT_FOR_REPLICATION"}
    leave = {"Disassociate": {"RegionName": OTHER} | mode}
    assert protections() == [True, True]
    assert "protected against disassociation" in refused(change, away, name, "Disassociate", **mode).message
    assert "only operation" in refused(away.update_table, **unprotect, ReplicaUpdates=[leave]).message
    assert away.update_table(**unprotect)["TableDescription"]["DisassociationProtectionEnabled"] is False
    assert protections() == [True, False]

    update = {"Update": {"RegionName": REGION, "TableClassOverride": "STANDARD"}}
    assert "only replica update" in refused(away.update_table, TableName=name, ReplicaUpdates=[leave, update]).message
    assert "the local Region" in refused(change, away, name, "Disassociate", REGION, **mode).message
    assert "disassociationMode" in refused(change, away, name, "Disassociate", DisassociationMode="NOW").message

    put(away, name, "last")
    assert change(away, name, "Disassociate", **mode)["TableStatus"] == "UPDATING"
    await_active([away], name)
    assert value(home, name) == value(away, name) == "last"
    for client in both:
        table = described(client, name)
        assert not table.get("Replicas") and "GlobalTableVersion" not in table
    assert protections() == [None, None]
    put(home, name, "home")
    away.delete_table(TableName=name)
    until(lambda: name not in names(away))
    assert value(home, name) == "home"
    home.delete_table(TableName=name)


def test_what_a_replica_cannot_be(client, refused, request):
    name = create_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    is_dev = request.node.callspec.params["endpoint"] in ("node", "cache")
    assert ("NEW_AND_OLD_IMAGES" if is_dev else "is not paired") in refused(change, client, name, "Create").message
    strong = {"ReplicaUpdates": [{"Create": {"RegionName": OTHER}}], "MultiRegionConsistency": "STRONG"}
    assert "MultiRegionConsistency" in refused(client.update_table, TableName=name, **strong).message
    assert "KMSMasterKeyId" in refused(change, client, name, "Create", KMSMasterKeyId="key").message
    assert "Replicas" not in described(client, name)
    client.delete_table(TableName=name)


def test_a_coherent_cache_drops_what_another_region_writes(both, endpoint, request, tmp_path):  # noqa: F811
    if request.node.callspec.params["endpoint"] != "node":
        pytest.skip("the test has its own cache")
    home, away = both
    name = create_table(home)
    put(home, name, "old")
    change(home, name, "Create")
    await_active(both, name)
    with DaxProxy("dev", tmp_path, endpoint, "--coherent") as cache:
        cached = client_of(cache.url, REGION)
        for text in ("new", "newer"):
            # A hit consumes no capacity.
            read = {"TableName": name, "Key": KEY, "ReturnConsumedCapacity": "TOTAL"}
            until(lambda read=read: cached.get_item(**read)["ConsumedCapacity"]["CapacityUnits"] == 0)
            put(away, name, text)
            until(lambda text=text: value(cached, name, consistent=False) == text)
    delete(both, name)
