"""Policies on three nodes, directly and through a cache."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import pytest
from access_requests import SECRET, every_operation, filled_table, limited_requests, limited_rights
from access_support import ACCOUNT, DENIED, Caller, Json, allow, code, definition, eventually, policy, strings, unique
from conftest import ROOT

UNKNOWN_KEY = "UnrecognizedClientException"
AS_COMPONENT = {"x-amz-stator-caller": "self"}
# These need rights on tables instead of an action of the admin API.
ROUTES_OF_TABLES = ("/v1/tables/{name}/hot-keys", "/v1/tables/{name}/advice", "/v1/usage")


@pytest.fixture(scope="module")
def admin(cluster: Any) -> Caller:
    return Caller(cluster.url)


@pytest.fixture(scope="module")
def table(admin: Caller) -> Json:
    return filled_table(admin)


@pytest.fixture(params=["cluster", "cluster_cache"])
def url(request: pytest.FixtureRequest) -> str:
    return request.getfixturevalue(request.param).url


def known_at(url: str, user: Caller) -> Caller:
    eventually(lambda: code(user.at(url).call("ListTables", {})) != UNKNOWN_KEY)
    return user.at(url)


def state(admin: Caller, table: Json) -> list[Json]:
    named, resource = {"TableName": table["TableName"]}, {"ResourceArn": table["TableArn"]}
    described = admin.must("DescribeTable", **named)["Table"]
    return [
        {member: described.get(member) for member in ("TableStatus", "DeletionProtectionEnabled", "Replicas")},
        admin.must("Scan", ConsistentRead=True, **named),
        admin.must("DescribeTimeToLive", **named),
        admin.must("ListTables"),
        admin.must("ListTagsOfResource", **resource),
        admin.call("GetResourcePolicy", resource),
    ]


def get(caller: Caller, table: Json, **headers: Json) -> str | None:
    return code(caller.call("GetItem", {"TableName": table["TableName"], "Key": strings(pk="mine")}, **headers))


def test_no_operation_serves_a_key_without_rights_or_another_tenant(admin: Caller, table: Json, url: str) -> None:
    requests = every_operation(table)
    listed = (ROOT / "libs/model/src/operations/name.rs").read_text().split("\noperations! {")[1].split("}")[0]
    assert set(requests) == set(re.findall(r"\b[A-Z]\w+", listed))
    for read in ("GetItem", "BatchGetItem", "Query", "Scan"):
        admin.at(url).must(read, **requests[read])  # fills the cache
    own = admin.new_table()
    tenant = known_at(url, admin.new_user(allow("dynamodb:*", own["TableArn"] + "*"), allow("s3:*")))
    assert get(tenant, own) is None
    before = state(admin, table)
    for user in (known_at(url, admin.new_user()), tenant):
        answers = {operation: user.call(operation, body) for operation, body in requests.items()}
        assert {operation: answer for operation, answer in answers.items() if code(answer) != DENIED} == {}
    assert state(admin, table) == before


def test_no_admin_route_serves_a_key_without_its_action(cluster: Any, admin: Caller) -> None:
    port = f"http://127.0.0.1:{cluster.ports[1][2]}"
    source = (ROOT / "storage-node/api/src/admin.rs").read_text()
    routes = re.findall(r'\.route\(\s*"([^"]+)",\s*\w+,\s*(get|post)', source)
    assert len(routes) == source.count(".route(")
    tenant, reader = (admin.new_user(allow(action)).at(port) for action in ("dynamodb:*", "stator-admin:Read"))
    nobody = admin.new_user().at(port)
    for route, method in routes:
        for user in (nobody, tenant, reader):
            status, answer = user.send("stator-admin", method.upper(), re.sub("{.*?}", "3", route), b"", {})
            is_denied = status != 200 and DENIED.encode() in answer
            entitled = tenant if route in ROUTES_OF_TABLES else reader
            # Old values need an action of their own, which neither has.
            is_entitled = user is entitled and not route.endswith("/versions")
            assert is_denied == (not is_entitled or method == "post"), (route, answer)
    for method, route in [("POST", "/v1/usage"), ("GET", "/v1/scrub"), ("GET", "/v1/none"), ("POST", "/v1/none")]:
        assert DENIED.encode() in tenant.send("stator-admin", method, route, b"", {})[1], (method, route)
    assert reader.send("stator-admin", "GET", "/v1/none", b"", {})[0] == 404


def test_a_limited_key_learns_no_other_item_or_attribute(admin: Caller, table: Json, url: str) -> None:
    user = known_at(url, admin.new_user(*limited_rights()))
    within, beyond = limited_requests(table)
    before = state(admin, table)
    for operation, body in within:
        assert SECRET not in json.dumps(user.must(operation, **body))
    for operation, body in beyond:
        if operation in ("GetItem", "BatchGetItem", "Query"):
            admin.at(url).must(operation, **body)  # fills the cache
        assert code(user.call(operation, body)) == DENIED, (operation, body)
    assert state(admin, table) == before


def test_a_denial_names_the_action_and_the_index(admin: Caller, table: Json) -> None:
    user = admin.new_user(allow("dynamodb:Scan", table["TableArn"]))
    user.must("Scan", TableName=table["TableName"])
    assert (
        f"User: {user.arn} is not authorized to perform: dynamodb:Scan on resource: {table['TableArn']}"
        "/index/by-secret because no identity-based policy allows the dynamodb:Scan action"
    ) in user.call("Scan", {"TableName": table["TableName"], "IndexName": "by-secret"}).values()


def test_grants_and_revocations_reach_every_node(cluster: Any, admin: Caller, table: Json) -> None:
    urls = [f"http://127.0.0.1:{ports[0]}" for ports in cluster.ports]
    user, iam = admin.new_user(allow("dynamodb:GetItem")), admin.client("iam")
    assert [get(user.at(url), table) for url in urls] == [None] * 3
    iam.delete_user_policy(UserName=user.name, PolicyName="rights")
    eventually(lambda: all(get(user.at(url), table) == DENIED for url in urls), seconds=5)
    iam.update_access_key(UserName=user.name, AccessKeyId=user.key, Status="Inactive")
    eventually(lambda: all(get(user.at(url), table) == UNKNOWN_KEY for url in urls), seconds=5)


def test_concurrent_changes_on_all_nodes_lose_none(cluster: Any, admin: Caller) -> None:
    clients = [admin.at(f"http://127.0.0.1:{ports[0]}").client("iam") for ports in cluster.ports]
    name = admin.new_user().name
    with ThreadPoolExecutor(6) as pool:
        list(
            pool.map(lambda n: clients[n % 3].tag_user(UserName=name, Tags=[{"Key": f"k{n}", "Value": ""}]), range(18))
        )
    assert len(clients[1].list_user_tags(UserName=name)["Tags"]) == 18


def test_a_resource_policy_grants_and_denies_and_locks_no_administrator_out(admin: Caller, url: str) -> None:
    user = known_at(url, admin.new_user())
    table = admin.new_table(ResourcePolicy=policy(allow("dynamodb:GetItem", Principal={"AWS": user.arn})))
    resource = {"ResourceArn": table["TableArn"]}
    eventually(lambda: get(user, table) is None)
    admin.must("PutResourcePolicy", Policy=policy(allow("dynamodb:*", Effect="Deny", Principal="*")), **resource)
    eventually(lambda: get(user, table) == DENIED, seconds=5)
    assert get(admin, table) == DENIED
    assert get(admin, table, signed=AS_COMPONENT) is None
    assert get(admin, table, unsigned=AS_COMPONENT) == "IncompleteSignatureException"
    assert get(user, table, signed=AS_COMPONENT) == DENIED
    admin.must("DeleteResourcePolicy", **resource)
    assert get(admin, table) is None


def test_a_stream_keeps_its_policy_after_its_table_is_deleted(admin: Caller) -> None:
    table, denied, granted = filled_table(admin), admin.new_user(allow("dynamodb:*")), admin.new_user()
    deny = allow("dynamodb:GetRecords", Effect="Deny", Principal={"AWS": denied.arn})
    rules = policy(deny, allow("dynamodb:GetRecords", Principal={"AWS": granted.arn}))
    admin.must("PutResourcePolicy", ResourceArn=table["LatestStreamArn"], Policy=rules)
    admin.must("DeleteTable", TableName=table["TableName"])
    eventually(lambda: code(admin.call("CreateTable", definition(table["TableName"]))) is None)
    assert [code(user.call("GetRecords", table["Iterator"])) for user in (denied, granted)] == [DENIED, None]


def test_a_policy_that_cannot_take_effect_is_not_stored(admin: Caller, table: Json) -> None:
    nobody = allow("dynamodb:GetItem", Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:role/nobody"})
    vpc = allow("dynamodb:*", Effect="Deny", Principal="*", Condition={"StringEquals": {"aws:SourceVpc": "vpc-1"}})
    for statement, reason in ((nobody, "Invalid principal in policy"), (vpc, "aws:SourceVpc")):
        put = admin.call("PutResourcePolicy", {"ResourceArn": table["TableArn"], "Policy": policy(statement)})
        created = admin.call("CreateTable", definition("never") | {"ResourcePolicy": policy(statement)})
        for answer in (put, created):
            assert code(answer) == "ValidationException" and reason in json.dumps(answer)


def test_conditions_see_tags_and_the_connection(admin: Caller, table: Json, url: str) -> None:
    connection = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}, "Bool": {"aws:SecureTransport": "false"}}
    user = admin.new_user(
        allow(
            ["dynamodb:CreateTable", "dynamodb:TagResource"], Condition={"StringEquals": {"aws:RequestTag/Team": "a"}}
        ),
        allow("dynamodb:GetItem", Condition={"StringEquals": {"aws:ResourceTag/Team": "a"}, **connection}),
    )
    user = known_at(url, user)
    ours = {"Tags": [{"Key": "Team", "Value": "a"}]}
    grant = {"ResourcePolicy": policy(allow("dynamodb:*", Principal={"AWS": user.arn}))}
    for more in ({}, {"Tags": [{"Key": "Team", "Value": "b"}]}, ours | grant):
        assert code(user.call("CreateTable", definition("never") | more)) == DENIED
    assert (get(user, user.new_table(**ours)), get(user, table)) == (None, DENIED)


def test_transfers_need_the_right_to_their_folder(admin: Caller, table: Json) -> None:
    deeper = allow("s3:*", "arn:aws:s3:::exports/ours/b/*.gz", Effect="Deny")
    user = admin.new_user(allow("dynamodb:*"), allow("s3:*", "arn:aws:s3:::exports/ours/*"), deeper)
    requests = every_operation(table)
    for prefix, is_denied in (("ours/a", False), ("ours/b", True), ("theirs/a", True), ("our", True)):
        source = {"S3BucketSource": {"S3Bucket": "exports", "S3KeyPrefix": prefix}}
        for operation, place in (("ImportTable", source), ("ExportTableToPointInTime", {"S3Prefix": prefix})):
            assert (code(user.call(operation, requests[operation] | place)) == DENIED) == is_denied, place
    assert code(user.call("StartBulkPutItems", requests["StartBulkPutItems"])) == DENIED


def test_one_role_serves_tenants_by_session_tags(admin: Caller, table: Json, url: str) -> None:
    iam, name = admin.client("iam"), unique("role")
    trust = {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": ["sts:AssumeRole", "sts:TagSession"]}
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    own = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "${aws:PrincipalTag/tenant}"}}
    iam.put_role_policy(
        RoleName=name, PolicyName="own", PolicyDocument=policy(allow("dynamodb:GetItem", Condition=own))
    )
    sts = admin.client("sts")
    for tenant, expected in (("theirs", DENIED), ("mine", None)):
        key = sts.assume_role(RoleArn=role, RoleSessionName="app", Tags=[{"Key": "tenant", "Value": tenant}])[
            "Credentials"
        ]
        session = known_at(url, Caller(url, key["AccessKeyId"], key["SecretAccessKey"], key["SessionToken"]))
        assert get(session, table) == expected
        for token in (None, key["SessionToken"][:-8]):
            assert get(replace(session, token=token), table) == UNKNOWN_KEY
    iam.delete_role_policy(RoleName=name, PolicyName="own")
    iam.delete_role(RoleName=name)
    eventually(lambda: get(session, table) == UNKNOWN_KEY, seconds=5)


def test_only_an_administrator_gets_the_snapshot_and_it_is_encrypted(admin: Caller) -> None:
    user, poll = admin.new_user(allow("*")), json.dumps({"nonce": [7] * 16}).encode()
    assert DENIED.encode() in user.send("dynamodb", "POST", "/v1/access", poll, {})[1]
    status, answer = admin.send("dynamodb", "POST", "/v1/access", poll, {})
    assert status == 200 and user.name.encode() not in answer


def test_dev_verifies_and_limits_only_the_keys_that_it_has_issued(node: str) -> None:
    anyone = Caller(node, "any", "thing")
    table = anyone.new_table()
    user = anyone.new_user(allow("dynamodb:GetItem"))
    assert get(user, table) is None
    assert get(replace(user, secret="wrong"), table) == "InvalidSignatureException"
    for region in ("us-east-1", "eu-west-1"):
        assert code(replace(user, region=region).call("ListTables", {})) == DENIED
    anyone.client("iam").delete_access_key(UserName=user.name, AccessKeyId=user.key)
    assert (get(user, table), get(anyone, table)) == (UNKNOWN_KEY, None)
    anyone.must("DeleteTable", TableName=table["TableName"])


def test_a_restarted_node_without_a_quorum_trusts_no_issued_key(cluster: Any, admin: Caller, table: Json) -> None:
    """Its catalog could lack a revocation of any age."""
    user = admin.new_user(allow("dynamodb:GetItem"))
    for node in cluster.nodes:
        node.kill()
    cluster.nodes[0].spawn()

    def serves_administrators() -> bool:
        try:
            return code(admin.call("DescribeLimits", {})) is None
        except OSError:
            return False

    try:
        eventually(serves_administrators)
        assert get(user, table) == "ServiceUnavailable"
        assert admin.send("dynamodb", "POST", "/v1/access", json.dumps({"nonce": [7] * 16}).encode(), {})[0] == 503
    finally:
        for node in cluster.nodes[1:]:
            node.spawn()
    eventually(lambda: get(user, table) is None)
    for node in cluster.nodes:
        node.wait_until_ready()
