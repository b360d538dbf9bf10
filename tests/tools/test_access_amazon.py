"""Amazon's policies decide as they do there, and `explain` decides as the request does."""

import json
from pathlib import Path

import pytest
from access_support import ACCOUNT, DENIED, REGION, Caller, Json, allow, code, definition, policy, strings, unique
from botocore.exceptions import ClientError
from cli_support import Stator

pytestmark = pytest.mark.extended

MANAGED = "arn:aws:iam::aws:policy/"
TABLES = f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/"
CAPACITY = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}}


@pytest.fixture
def admin(node: str) -> Caller:
    return Caller(node)


@pytest.fixture
def table(admin: Caller) -> Json:
    return admin.new_table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}, **CAPACITY)


def read_stream(admin: Caller, user: Caller, table: Json) -> Json:
    stream = {"StreamArn": table["LatestStreamArn"]}
    shard = admin.must("DescribeStream", **stream)["StreamDescription"]["Shards"][0]["ShardId"]
    return user.call("GetRecords", admin.must("GetShardIterator", **stream, ShardId=shard, ShardIteratorType="LATEST"))


def scales(user: Caller, table: Json) -> bool:
    target = {"ResourceId": f"table/{table['TableName']}", "ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
    try:
        scaling = user.client("application-autoscaling")
        return bool(
            scaling.register_scalable_target(ServiceNamespace="dynamodb", MinCapacity=5, MaxCapacity=9, **target)
        )
    except ClientError as error:
        assert DENIED in str(error)
        return False


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("AmazonDynamoDBReadOnlyAccess", {"scan"}),
        ("AmazonDynamoDBFullAccess", {"scan", "put", "stream", "scale"}),
        ("AmazonDynamoDBFullAccess_v2", {"scan", "put", "stream", "scale"}),
        ("ReadOnlyAccess", {"scan", "stream"}),
        ("service-role/AWSLambdaDynamoDBExecutionRole", {"stream"}),
        ("service-role/AWSLambdaBasicExecutionRole", set()),
    ],
)
def test_a_managed_policy_grants_what_amazon_s_does(admin: Caller, table: Json, name: str, expected: set[str]) -> None:
    user, named = admin.new_user(), {"TableName": table["TableName"]}
    admin.client("iam").attach_user_policy(UserName=user.name, PolicyArn=MANAGED + name)
    answers = {
        "scan": user.call("Scan", named),
        "put": user.call("PutItem", named | {"Item": strings(pk="a")}),
        "stream": read_stream(admin, user, table),
    }
    granted = {what for what, answer in answers.items() if code(answer) is None}
    assert granted | ({"scale"} if scales(user, table) else set()) == expected


@pytest.mark.parametrize(("namespace", "is_allowed"), [("dynamodb", True), ("ecs", False)])
def test_conditions_see_the_scalable_target(admin: Caller, table: Json, namespace: str, is_allowed: bool) -> None:
    keys = {"service-namespace": namespace, "scalable-dimension": "dynamodb:table:ReadCapacityUnits"}
    condition = {"StringEquals": {f"application-autoscaling:{key}": value for key, value in keys.items()}}
    user = admin.new_user(allow("dynamodb:*"), allow("application-autoscaling:*", Condition=condition))
    assert scales(user, table) == is_allowed


def test_what_templates_look_up_and_trust_is_there(admin: Caller) -> None:
    iam = admin.client("iam")
    role = iam.get_role(RoleName="AWSServiceRoleForApplicationAutoScaling_DynamoDBTable")["Role"]
    assert role["Path"] == "/aws-service-role/dynamodb.application-autoscaling.amazonaws.com/"
    issuer = f"{unique('issuer')}.invalid"
    provider = iam.create_open_id_connect_provider(Url=f"https://{issuer}", ClientIDList=["a"])
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": provider["OpenIDConnectProviderArn"]},
        "Condition": {"ForAllValues:StringEquals": {f"{issuer}:iss": f"https://{issuer}"}},
    }
    assert iam.create_role(RoleName=unique("role"), AssumeRolePolicyDocument=policy(trust))["Role"]


def test_listings_are_checked_on_what_they_list(admin: Caller, table: Json) -> None:
    for rights, expected in [
        ([allow("dynamodb:*")], None),
        ([allow("dynamodb:*", TABLES + "*")], None),
        ([allow("dynamodb:*", table["TableArn"])], DENIED),
        ([allow("dynamodb:*"), allow("dynamodb:*", TABLES + "*", Effect="Deny")], DENIED),
    ]:
        assert code(admin.new_user(*rights).call("ListTables", {})) == expected, rights
    reader = admin.new_user(allow("dynamodb:ListStreams", table["TableArn"] + "/stream/*"))
    assert len(reader.must("ListStreams", TableName=table["TableName"])["Streams"]) == 1
    assert code(reader.call("ListStreams", {})) == DENIED


def test_a_tag_in_another_case_does_not_vouch_for_a_second_one(admin: Caller) -> None:
    user = admin.new_user(allow("dynamodb:*", Condition={"StringEquals": {"aws:RequestTag/team": "red"}}))
    red, blue = {"Key": "Team", "Value": "red"}, {"Key": "team", "Value": "blue"}
    assert code(user.call("CreateTable", definition(unique("table")) | {"Tags": [red, blue]})) == DENIED
    assert user.new_table(Tags=[red])


def test_explain_decides_as_the_request_does(admin: Caller, table: Json, tmp_path: Path) -> None:
    def explained(user: Caller, action: str, resource: str, *flags: str) -> bool:
        asked = [f"--principal={user.arn}", f"--action=dynamodb:{action}", f"--resource={resource}", *flags]
        report = Stator(f"--endpoint={admin.url}").json("access", "explain", *asked, code=None)
        return bool(report["decision"] == "allowed")

    def limited(*attributes: str) -> Caller:
        condition = {
            "ForAllValues:StringEquals": {"dynamodb:Attributes": attributes, "dynamodb:LeadingKeys": "mine"},
            "StringEqualsIfExists": {"dynamodb:ReturnValues": "NONE"},
        }
        return admin.new_user(allow("dynamodb:*", Condition=condition))

    user, arn, named = limited("pk", "score"), table["TableArn"], {"TableName": table["TableName"]}
    assert code(read_stream(admin, user, table)) == DENIED
    assert not explained(user, "GetRecords", table["LatestStreamArn"])
    score = "--context-key=dynamodb:Attributes=score"
    assert explained(user, "Query", arn, score) and not explained(limited("score"), "Query", arn, score)

    mine, theirs = (named | {"Key": strings(pk=key)} for key in ("mine", "theirs"))
    requests: list[tuple[str, str, Json]] = [
        ("GetItem", "GetItem", mine | {"ProjectionExpression": "score"}),
        ("GetItem", "GetItem", mine | {"ProjectionExpression": "secret"}),
        ("GetItem", "GetItem", theirs),
        ("DeleteItem", "DeleteItem", mine),
        ("DeleteItem", "DeleteItem", mine | {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}),
        ("TransactWriteItems", "DeleteItem", {"TransactItems": [{"Delete": mine}, {"Delete": theirs}]}),
        (
            "ExecuteStatement",
            "PartiQLSelect",
            {"Statement": f"""SELECT score FROM "{named["TableName"]}" WHERE pk = 'mine'"""},
        ),
    ]
    decisions = []
    for operation, action, request in requests:
        (tmp_path / "request").write_text(json.dumps(request), encoding="utf-16")
        decisions.append(explained(user, action, arn, f"--request={tmp_path / 'request'}"))
        assert decisions[-1] == (code(user.call(operation, request)) is None), request
    assert decisions.count(True) == 3
    other = [
        "access",
        "explain",
        "--action=dynamodb:GetItem",
        f"--resource={TABLES}other",
        f"--request={json.dumps(mine)}",
    ]
    assert (
        f"It needs dynamodb:GetItem on table/{named['TableName']}"
        in Stator(f"--endpoint={admin.url}")(*other, code=1).err
    )


def test_explain_decides_a_dax_action_as_a_cache_does(admin: Caller, table: Json) -> None:
    guard = allow("dax:GetItem", "arn:aws:dax:*:*:cache/prod", Effect="Deny")
    user = admin.new_user(allow("dynamodb:GetItem"), allow("dynamodb:Scan"), allow("dax:*Item"), guard)
    explain = Stator(f"--endpoint={admin.url}", "access", "explain", f"--principal={user.arn}")
    for operation, decision in {"GetItem": "explicitDeny", "Scan": "allowed", "PutItem": "implicitDeny"}.items():
        report = explain.json(f"--action=dax:{operation}", f"--resource={table['TableArn']}", code=None)
        assert report["decision"] == decision, operation
