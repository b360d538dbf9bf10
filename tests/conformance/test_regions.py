"""Every Region has its own tables; `dev` tells them apart by the Region that a client signs for."""

import uuid

import pytest
from conftest import REGION, client_of, create_table
from harness import DevNode

OTHER = "eu-west-1"


@pytest.fixture
def both(endpoint, request):
    """Clients of the endpoint's own Region and of another."""
    if request.node.callspec.params["endpoint"] not in ("node", "cache"):
        pytest.skip("serve refuses signatures for other Regions: test_signatures.py")
    return client_of(endpoint, REGION), client_of(endpoint, OTHER)


def names(client):
    return [name for page in client.get_paginator("list_tables").paginate() for name in page["TableNames"]]


def test_tables_of_two_regions_are_apart(both, refused, endpoint):
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    name = f"regions-{uuid.uuid4().hex[:12]}"
    schema = {
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "StreamSpecification": stream,
    }
    home, away = both
    item = {"pk": {"S": "a"}}
    home.create_table(**schema)
    assert name not in names(away)
    for call, more in (
        (away.describe_table, {}),
        (away.get_item, {"Key": item}),
        (away.put_item, {"Item": item}),
        (away.delete_table, {}),
    ):
        assert refused(call, TableName=name, **more).code == "ResourceNotFoundException"
    away.create_table(**schema)
    arns = set()
    for client, region in ((home, REGION), (away, OTHER)):
        assert name in names(client)
        client.put_item(TableName=name, Item={**item, "region": {"S": region}})
        described = client.describe_table(TableName=name)["Table"]
        assert described["TableArn"].split(":")[3] == described["LatestStreamArn"].split(":")[3] == region
        streams = client_of(endpoint, region, "dynamodbstreams").list_streams(TableName=name)["Streams"]
        assert [stream["StreamArn"] for stream in streams] == [described["LatestStreamArn"]]
        arns.add(described["TableArn"])
    assert len(arns) == 2
    for client, region in ((home, REGION), (away, OTHER)):
        held = client.get_item(TableName=name, Key=item, ConsistentRead=True)["Item"]
        assert held["region"] == {"S": region}
    home.delete_table(TableName=name)
    home.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    assert (name in names(home), name in names(away)) == (False, True)
    away.delete_table(TableName=name)


def test_what_is_no_region_is_refused(request, refused):
    if request.config.getoption("--cluster") or request.config.getoption("--endpoint"):
        pytest.skip("tested with a node of its own")
    region = "eu_west.1"
    client = client_of(request.getfixturevalue("node"), REGION)
    # The client checks the names that it is made with, and signs for this one all the same.
    client._request_signer._region_name = region
    answer = refused(client.list_tables)
    told = f"Credential should be scoped to a valid region, not '{region}'. "
    assert (answer.code, answer.message) == ("InvalidSignatureException", told)


def test_a_directory_keeps_its_region_and_account(request, tmp_path):
    if request.config.getoption("--cluster") or request.config.getoption("--endpoint"):
        pytest.skip("tested with a node of its own")

    with DevNode(tmp_path, "--region", "ap-south-1", "--account-id", "123456789012") as node:
        made = {region: create_table(client_of(node.url, region)) for region in ("ap-south-1", OTHER)}
    with DevNode(tmp_path) as node:
        for region, name in made.items():
            client = client_of(node.url, region)
            assert names(client) == [name]
            arn = client.describe_table(TableName=name)["Table"]["TableArn"]
            assert arn == f"arn:aws:dynamodb:{region}:123456789012:table/{name}"
        assert names(client_of(node.url, "us-east-1")) == []
