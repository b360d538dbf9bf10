"""Tenants of a running cluster. Requests are signed by hand, so that no SDK validates or retries them."""

import json
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from conftest import conformance

Json = dict[str, Any]
REGION = "us-east-1"
ACCOUNT = "000000000000"
STREAM_OPERATIONS = {"DescribeStream", "GetRecords", "GetShardIterator", "ListStreams"}
DENIED = "AccessDeniedException"


@dataclass(frozen=True)
class Caller:
    """By default an administrator."""

    url: str
    key: str = conformance.ACCESS_KEY
    secret: str = conformance.SECRET_KEY
    token: str | None = None
    name: str = "root"
    region: str = REGION

    @property
    def arn(self) -> str:
        return f"arn:aws:iam::{ACCOUNT}:user/{self.name}"

    def at(self, url: str) -> "Caller":
        return replace(self, url=url)

    def client(self, service: str, **options: Any) -> Any:
        keys = {"aws_access_key_id": self.key, "aws_secret_access_key": self.secret, "aws_session_token": self.token}
        config = Config(retries={"total_max_attempts": 1})
        return boto3.client(service, self.region, endpoint_url=self.url, config=config, **keys, **options)

    def send(
        self, service: str, method: str, path: str, body: bytes, headers: Json, unsigned: Json | None = None
    ) -> tuple[int, bytes]:
        request = AWSRequest(method, self.url + path, headers=headers, data=body)
        SigV4Auth(Credentials(self.key, self.secret, self.token), service, self.region).add_auth(request)
        prepared = urllib.request.Request(
            request.url, body or None, {**request.headers, **(unsigned or {})}, method=method
        )
        try:
            with urllib.request.urlopen(prepared, timeout=30) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def call(self, operation: str, body: Json, signed: Json | None = None, unsigned: Json | None = None) -> Json:
        prefix = "DynamoDBStreams" if operation in STREAM_OPERATIONS else "DynamoDB"
        headers = {"X-Amz-Target": f"{prefix}_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0"}
        _, answer = self.send("dynamodb", "POST", "/", json.dumps(body).encode(), headers | (signed or {}), unsigned)
        return json.loads(answer or "{}")

    def must(self, operation: str, **body: Any) -> Json:
        answer = self.call(operation, body)
        assert code(answer) is None, (operation, body, answer)
        return answer

    def new_user(self, *statements: Json) -> "Caller":
        iam, name = self.client("iam"), unique("user")
        iam.create_user(UserName=name)
        if statements:
            iam.put_user_policy(UserName=name, PolicyName="rights", PolicyDocument=policy(*statements))
        key = iam.create_access_key(UserName=name)["AccessKey"]
        return Caller(self.url, key["AccessKeyId"], key["SecretAccessKey"], name=name)

    def new_table(self, **settings: Any) -> Json:
        return self.must("CreateTable", **definition(unique("table")) | settings)["TableDescription"]


def unique(prefix: str) -> str:
    return f"{prefix}-{uuid.uuid4().hex[:12]}"


def definition(name: str) -> Json:
    return {
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }


def strings(**attributes: str) -> Json:
    return {name: {"S": value} for name, value in attributes.items()}


def allow(action: str | list[str], resource: str | list[str] = "*", **more: Any) -> Json:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def policy(*statements: Json) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def code(answer: Json) -> str | None:
    """The error of a request, or of the only statement of a batch."""
    match answer:
        case {"__type": str(name)}:
            return name.rpartition("#")[2]
        case {"Responses": [{"Error": {"Code": str(name)}}]}:
            return f"{name}Exception"
    return None


def eventually(holds: Callable[[], object], seconds: float = 30) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)
