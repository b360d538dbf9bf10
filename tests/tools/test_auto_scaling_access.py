"""Who may use Application Auto Scaling, what the audit log says of it, and what a restore brings back."""

import base64
import json
import re
from pathlib import Path
from typing import Any

import pytest
from access_support import DENIED, Caller, Json, allow, code, eventually
from conftest import ROOT
from regions import until
from test_encrypted_backups import back_up, restored
from test_encryption import started

pytestmark = pytest.mark.extended

SERVICE = "application-autoscaling"
PROVISIONED = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}}
BOUNDS = {"MinCapacity": 1, "MaxCapacity": 10}


@pytest.fixture(params=["cluster", "cluster_cache"])
def admin(request: pytest.FixtureRequest) -> Caller:
    return Caller(request.getfixturevalue(request.param).url)


def call(caller: Caller, operation: str, body: Json) -> Json:
    headers = {"X-Amz-Target": f"AnyScaleFrontendService.{operation}", "Content-Type": "application/x-amz-json-1.1"}
    return json.loads(caller.send(SERVICE, "POST", "/", json.dumps(body).encode(), headers)[1])


def writes_of(table: Json) -> Json:
    return {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table['TableName']}",
        "ScalableDimension": "dynamodb:table:WriteCapacityUnits",
    }


def new_user(admin: Caller, *statements: Json) -> Caller:
    user = admin.new_user(*statements)
    eventually(lambda: code(user.call("ListTables", {})) == DENIED)
    return user


def changes_of_capacity(table: Json) -> dict[str, Json]:
    """In an order in which all succeed."""
    names, metric = writes_of(table), {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}
    tracking = {"TargetValue": 70, "PredefinedMetricSpecification": metric}
    action = {"ScheduledActionName": "a", "Schedule": "at(2100-01-01T00:00:00)", "ScalableTargetAction": BOUNDS}
    return {
        "RegisterScalableTarget": names | BOUNDS,
        "PutScalingPolicy": names | {"PolicyName": "p", "TargetTrackingScalingPolicyConfiguration": tracking},
        "PutScheduledAction": names | action,
        "DeleteScalingPolicy": names | {"PolicyName": "p"},
        "DeleteScheduledAction": names | {"ScheduledActionName": "a"},
        "DeregisterScalableTarget": names,
    }


def test_every_call_needs_its_action_and_a_change_also_the_right_to_update_the_table(admin: Caller) -> None:
    table, other = admin.new_table(**PROVISIONED), admin.new_table(**PROVISIONED)
    changes = changes_of_capacity(table)
    target = {"ResourceARN": call(admin, "RegisterScalableTarget", writes_of(table) | BOUNDS)["ScalableTargetARN"]}
    lists = ("ScalableTargets", "ScalingActivities", "ScalingPolicies", "ScheduledActions")
    rest: dict[str, Json] = {f"Describe{listed}": {"ServiceNamespace": "dynamodb"} for listed in lists}
    rest |= {"ListTagsForResource": target, "TagResource": target | {"Tags": {"a": "b"}}}
    rest |= {"UntagResource": target | {"TagKeys": ["a"]}}
    requests = rest | changes
    source = (ROOT / "libs/scaling/src/call.rs").read_text().split("pub enum Operation {")[1].split("}")[0]
    source = re.sub("//.*", "", source)
    assert set(requests) == set(re.findall(r"\w+", source))

    def answers(*statements: Json) -> dict[str, str | None]:
        user = new_user(admin, *statements)
        return {operation: code(call(user, operation, body)) for operation, body in requests.items()}

    def updating(table: Json) -> Json:
        return allow("dynamodb:UpdateTable", table["TableArn"])

    assert answers() == answers(updating(table)) == dict.fromkeys(requests, DENIED)
    assert answers(allow(f"{SERVICE}:*"), updating(other)) == dict.fromkeys(rest) | dict.fromkeys(changes, DENIED)
    assert answers(allow(f"{SERVICE}:*"), updating(table)) == dict.fromkeys(requests)
    for stranger, refusal in (
        (Caller(admin.url, secret="wrong"), "InvalidSignatureException"),
        (Caller(admin.url, key="unknown"), "UnrecognizedClientException"),
    ):
        assert code(call(stranger, "RegisterScalableTarget", writes_of(table) | BOUNDS)) == refusal

    only_replicas = new_user(admin, allow("dynamodb:UpdateTableReplicaAutoScaling"))
    assert "dynamodb:UpdateTable on" in str(
        only_replicas.call("UpdateTableReplicaAutoScaling", {"TableName": table["TableName"]})
    )


def test_policies_see_the_tags_of_a_target(cluster: Any) -> None:
    admin = Caller(cluster.url)
    register = writes_of(admin.new_table(**PROVISIONED)) | BOUNDS
    locked = allow(f"{SERVICE}:*", Effect="Deny", Condition={"StringEquals": {"aws:ResourceTag/locked": "yes"}})
    user = new_user(admin, allow([f"{SERVICE}:RegisterScalableTarget", "dynamodb:UpdateTable"]), locked)
    assert f"{SERVICE}:TagResource" in call(user, "RegisterScalableTarget", register | {"Tags": {"a": "b"}})["Message"]
    arn = call(user, "RegisterScalableTarget", register)["ScalableTargetARN"]
    call(admin, "TagResource", {"ResourceARN": arn, "Tags": {"locked": "yes"}})
    assert code(call(user, "RegisterScalableTarget", register)) == DENIED


@pytest.mark.long
def test_calls_are_audited_and_a_restore_brings_their_settings_back(tmp_path: Path) -> None:
    def settings(admin: Caller) -> list[Json]:
        lists = ("ScalableTargets", "ScalingPolicies", "ScheduledActions")
        return [
            held for name in lists for held in call(admin, f"Describe{name}", {"ServiceNamespace": "dynamodb"})[name]
        ]

    def is_saved() -> bool:
        try:
            files = [json.loads(file.read_bytes()) for file in store.glob("*/identities/*.json")]
        except FileNotFoundError:
            return False
        return any(b"at(2100" in base64.b64decode(row["value"]) for file in files for row in file["rows"])

    with started(tmp_path / "lost", has_key=False, audit_log="stdout") as lost:
        admin, store = Caller(lost.url("api")), lost.folder / "backups"
        table = admin.new_table(TableName="orders", **PROVISIONED)
        back_up(lost, "orders")
        for operation, body in list(changes_of_capacity(table).items())[:3]:
            assert code(call(admin, operation, body)) is None
        call(admin.new_user(), "DeregisterScalableTarget", writes_of(table))
        before = settings(admin)
        until(is_saved)
    lines = [line for log in lost.folder.glob("*.log") for line in log.read_text().splitlines()]
    events = {event["eventName"]: event for event in (json.loads(line) for line in lines if "autoscaling.amaz" in line)}
    registered = events["RegisterScalableTarget"]
    assert (registered["requestParameters"]["maxCapacity"], registered["readOnly"]) == (10, False)
    assert table["TableArn"] in str(registered["resources"])
    assert events["DeregisterScalableTarget"]["errorCode"].startswith("AccessDenied")

    with started(tmp_path / "new", has_key=False) as new:
        admin, request = admin.at(new.url("api")), {"location": store.as_uri()}
        new.admin("/v1/restore-cluster", request)
        assert restored(new, "orders") == {}
        assert (settings(admin), len(before)) == (before, 3)
        call(admin, "DeregisterScalableTarget", writes_of(table))
        new.admin("/v1/restore-cluster", request)
        assert settings(admin) == []
