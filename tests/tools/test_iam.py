"""IAM and STS through boto3 and the AWS CLI. `dev` enforces policies for the keys that it has issued."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError
from conftest import conformance

ADMINISTRATOR = {"AccessKeyId": conformance.ACCESS_KEY, "SecretAccessKey": conformance.SECRET_KEY}
READ_ONLY = "arn:aws:iam::aws:policy/AmazonDynamoDBReadOnlyAccess"
RED = {"pk": {"S": "red"}}


def client(url: str, service: str, key: dict[str, str] = ADMINISTRATOR) -> Any:
    return boto3.client(
        service,
        conformance.REGION,
        endpoint_url=url,
        aws_access_key_id=key["AccessKeyId"],
        aws_secret_access_key=key["SecretAccessKey"],
        aws_session_token=key.get("SessionToken"),
    )


def allow(action: str, **elements: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **elements}]})


@pytest.fixture(scope="module")
def table(node: str) -> str:
    return str(conformance.create_table(conformance.make_client(node)))


def test_a_user_has_the_rights_of_its_group_until_its_key_is_deleted(node: str, table: str) -> None:
    iam = client(node, "iam")
    arn = iam.create_user(UserName="reader")["User"]["Arn"]
    key = iam.create_access_key(UserName="reader")["AccessKey"]
    assert client(node, "sts", key).get_caller_identity()["Arn"] == arn
    tables = client(node, "dynamodb", key)
    with pytest.raises(ClientError, match="no identity-based policy allows the dynamodb:GetItem action"):
        tables.get_item(TableName=table, Key=RED)
    iam.create_group(GroupName="readers")
    iam.attach_group_policy(GroupName="readers", PolicyArn=READ_ONLY)
    iam.add_user_to_group(GroupName="readers", UserName="reader")
    tables.get_item(TableName=table, Key=RED)
    with pytest.raises(ClientError, match="AccessDeniedException"):
        tables.put_item(TableName=table, Item=RED)
    with pytest.raises(ClientError, match=r"\(AccessDenied\)"):
        client(node, "iam", key).create_access_key()
    with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
        client(node, "sts", {**key, "SecretAccessKey": "wrong"}).get_caller_identity()
    simulated = iam.simulate_principal_policy(PolicySourceArn=arn, ActionNames=["dynamodb:GetItem", "dynamodb:PutItem"])
    assert [result["EvalDecision"] for result in simulated["EvaluationResults"]] == ["allowed", "implicitDeny"]
    iam.delete_access_key(UserName="reader", AccessKeyId=key["AccessKeyId"])
    with pytest.raises(ClientError, match="UnrecognizedClientException"):
        tables.get_item(TableName=table, Key=RED)


def test_a_session_tag_limits_a_role_to_one_tenant(node: str, table: str) -> None:
    iam, sts = client(node, "iam"), client(node, "sts")
    trust = allow("sts:*", Principal={"AWS": sts.get_caller_identity()["Account"]})
    role = iam.create_role(RoleName="tenant", AssumeRolePolicyDocument=trust)["Role"]
    assert role["AssumeRolePolicyDocument"] == json.loads(trust)
    own = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "${aws:PrincipalTag/tenant}"}}
    policy = allow("dynamodb:PutItem", Resource="*", Condition=own)
    iam.put_role_policy(RoleName="tenant", PolicyName="own", PolicyDocument=policy)
    session = sts.assume_role(RoleArn=role["Arn"], RoleSessionName="red", Tags=[{"Key": "tenant", "Value": "red"}])
    tables = client(node, "dynamodb", session["Credentials"])
    tables.put_item(TableName=table, Item=RED)
    with pytest.raises(ClientError, match="assumed-role/tenant/red is not authorized"):
        tables.put_item(TableName=table, Item={"pk": {"S": "blue"}})
    with pytest.raises(sts.exceptions.InvalidIdentityTokenException, match="not a valid JWT"):
        sts.assume_role_with_web_identity(RoleArn=role["Arn"], RoleSessionName="red", WebIdentityToken="text")
    with pytest.raises(iam.exceptions.DeleteConflictException):
        iam.delete_role(RoleName="tenant")
    iam.delete_role_policy(RoleName="tenant", PolicyName="own")
    iam.delete_role(RoleName="tenant")
    with pytest.raises(ClientError, match="UnrecognizedClientException"):
        tables.put_item(TableName=table, Item=RED)


def test_the_aws_cli_creates_users_and_pages_through_them(node: str, tmp_path: Path) -> None:
    environment = {
        **conformance.SEARCH_PATHS,
        "AWS_ACCESS_KEY_ID": conformance.ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": conformance.SECRET_KEY,
        "AWS_DEFAULT_REGION": conformance.REGION,
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(tmp_path),
    }

    def aws(*arguments: str) -> Any:
        command = [str(Path(sys.executable).with_name("aws")), "--endpoint-url", node, "iam", *arguments]
        return json.loads(subprocess.check_output(command, env=environment, timeout=60))

    client(node, "iam").create_user(UserName="first", Path="/cli/")
    aws("create-user", "--user-name=second", "--path=/cli/")
    assert aws("list-users", "--path-prefix=/cli/", "--page-size=1", "--query=Users[].UserName") == ["first", "second"]
