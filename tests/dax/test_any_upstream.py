"""A cache before a DynamoDB that is not ours: moto, which checks signatures with the code of the stock client.

The same calls go through the cache, over both protocols, and straight to the endpoint.
"""

import json
import os
import pathlib
import socket
import subprocess
import sys
import time

import boto3
import botocore.session
import pytest
from amazondax import AmazonDaxClient
from certificate import certificate
from conftest import make_table, without_metadata
from harness import START_SECONDS, DaxProxy, free_ports

pytestmark = pytest.mark.extended

# Another one than everywhere else here.
REGION = "eu-central-1"
# moto tells of some operations without being asked.
UNASKED = ("ConsumedCapacity", "ItemCollectionMetrics")


def client_of(service, url, authority=False, key=("any", "any")):
    return boto3.client(
        service,
        endpoint_url=url,
        region_name=REGION,
        aws_access_key_id=key[0],
        aws_secret_access_key=key[1],
        verify=authority,
    )


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    """Its URL, the file of its authority, and the one key that it takes."""
    folder = tmp_path_factory.mktemp("moto")
    authority = certificate(folder, "localhost")
    [port] = free_ports(1)
    # Everything after the three calls that make the key must be signed with it.
    environment = {**os.environ, "INITIAL_NO_AUTH_ACTION_COUNT": "3"}
    arguments = ["-H", "127.0.0.1", "-p", str(port), "-c", str(folder / "tls.crt"), "-k", str(folder / "tls.key")]
    with open(folder / "log", "wb") as log:
        program = pathlib.Path(sys.executable).with_name("moto_server")
        process = subprocess.Popen([program, *arguments], env=environment, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + START_SECONDS
        while socket.socket().connect_ex(("127.0.0.1", port)):
            assert process.poll() is None and time.monotonic() < deadline, (folder / "log").read_text()
            time.sleep(0.05)
        url = f"https://localhost:{port}"
        iam = client_of("iam", url, authority)
        iam.create_user(UserName="cache")
        key = iam.create_access_key(UserName="cache")["AccessKey"]
        statement = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.put_user_policy(UserName="cache", PolicyName="all", PolicyDocument=policy)
        yield url, authority, (key["AccessKeyId"], key["SecretAccessKey"])
    finally:
        process.terminate()
        process.wait(timeout=20)


@pytest.fixture(scope="module")
def straight(moto):
    url, authority, key = moto
    return client_of("dynamodb", url, authority, key)


@pytest.fixture(scope="module")
def before_moto(moto, tmp_path_factory):
    url, authority, key = moto
    flags = [f"--upstream-ca-file={authority}", f"--region={REGION}"]
    flags += [f"--aws-access-key-id={key[0]}", f"--aws-secret-access-key={key[1]}"]
    with DaxProxy("dev", tmp_path_factory.mktemp("cache"), url, *flags, data=None) as cache:
        yield cache.port


@pytest.fixture(params=["json", "native"])
def through(request, before_moto):
    """A client of the cache."""
    if request.param == "json":
        yield client_of("dynamodb", f"http://127.0.0.1:{before_moto}")
        return
    session = botocore.session.get_session()
    session.set_credentials("any", "any")
    with AmazonDaxClient(session, region_name=REGION, endpoints=[f"127.0.0.1:{before_moto}"]) as client:
        yield client


@pytest.fixture
def tables(straight):
    """Two alike: one is written through the cache, and one straight."""
    names = make_table(straight), make_table(straight)
    yield names
    for name in names:
        straight.delete_table(TableName=name)


def told(answer):
    """What the endpoint must say."""
    return {name: value for name, value in without_metadata(answer).items() if name not in UNASKED}


def test_all_is_as_it_is_without_the_cache(through, straight, tables):
    one, other = tables

    def same(operation, **parameters):
        """Does it to both tables, in two ways; and twice, if it only reads."""
        text = json.dumps(parameters)
        for _ in range(2 if operation in ("get_item", "query", "scan", "batch_get_item") else 1):
            answers = [
                json.dumps(told(getattr(client, operation)(**json.loads(text.replace("TABLE", table)))))
                for client, table in ((through, one), (straight, other))
            ]
            cached, direct = (json.loads(answer.replace(one, other)) for answer in answers)
            assert cached == direct
        return direct

    key = lambda number: {"pk": {"S": "p"}, "sk": {"N": str(number)}}
    item = lambda number, v: {**key(number), "l": {"S": v}, "m": {"M": {"n": {"N": "1.5"}, "s": {"SS": ["a", "b"]}}}}
    assert same("get_item", TableName="TABLE", Key=key(1)) == {}
    same("put_item", TableName="TABLE", Item=item(1, "a"))
    assert same("get_item", TableName="TABLE", Key=key(1))["Item"] == item(1, "a")
    setting = lambda v: {"UpdateExpression": "SET l = :v", "ExpressionAttributeValues": {":v": {"S": v}}}
    for v, returned in enumerate(("NONE", "ALL_NEW", "UPDATED_NEW", "ALL_OLD")):
        same("update_item", TableName="TABLE", Key=key(1), ReturnValues=returned, **setting(str(v)))
    assert same("get_item", TableName="TABLE", Key=key(1))["Item"] == item(1, "3")
    same("batch_write_item", RequestItems={"TABLE": [{"PutRequest": {"Item": item(n, "c")}} for n in range(2, 6)]})
    batch = same("batch_get_item", RequestItems={"TABLE": {"Keys": [key(n) for n in range(1, 5)]}})
    assert len(batch["Responses"][other]) == 4
    query = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "p"}}}
    assert same("query", TableName="TABLE", Limit=3, ScanIndexForward=False, **query)["Count"] == 3
    assert same("query", TableName="TABLE", **query)["Count"] == same("scan", TableName="TABLE")["Count"] == 5
    changed = {"Update": {"TableName": "TABLE", "Key": key(1), **setting("d")}}
    same("transact_write_items", TransactItems=[changed, {"Delete": {"TableName": "TABLE", "Key": key(2)}}])
    gets = [{"Get": {"TableName": "TABLE", "Key": key(n)}} for n in (1, 2)]
    assert [len(got) for got in same("transact_get_items", TransactItems=gets)["Responses"]] == [1, 0]
    assert same("get_item", TableName="TABLE", Key=key(2)) == {}
    assert same("delete_item", TableName="TABLE", Key=key(3), ReturnValues="ALL_OLD")["Attributes"] == item(3, "c")
    assert same("get_item", TableName="TABLE", Key=key(3)) == {}
    with pytest.raises(Exception, match="ConditionalCheckFailed"):
        through.put_item(TableName=one, Item=item(1, "d"), ConditionExpression="attribute_not_exists(pk)")
    with pytest.raises(Exception, match="ResourceNotFound"):
        through.get_item(TableName="no-such-table", Key=key(1))
