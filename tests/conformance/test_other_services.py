"""Clients with one endpoint for all AWS services: STS names the caller, and other calls get errors that SDKs parse."""

import json
from collections.abc import Callable, Iterator
from functools import partial

import boto3
import pytest
from botocore import UNSIGNED
from botocore.client import BaseClient
from botocore.config import Config
from conftest import ACCESS_KEY, REGION, SECRET_KEY, Refused, client_of
from harness import DaxProxy, DevNode

ACCOUNT = "123456789012"


@pytest.fixture(scope="module", autouse=True)
def only_stator(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--endpoint"):
        pytest.skip("DynamoDB's own endpoint serves no other service")


def test_the_caller_has_the_account_of_the_tables(endpoint: str, client: BaseClient, hash_table: str) -> None:
    account = client.describe_table(TableName=hash_table)["Table"]["TableArn"].split(":")[4]
    identity = client_of(endpoint, REGION, "sts").get_caller_identity()
    assert (identity["Account"], identity["Arn"]) == (account, f"arn:aws:iam::{account}:user/{identity['UserId']}")


def test_other_calls_are_refused_in_their_protocol(endpoint: str, refused: Callable[..., Refused]) -> None:
    service = partial(client_of, endpoint, REGION)
    for call, code, name in (
        (service("sts").get_session_token, "InvalidAction", "GetSessionToken"),
        (service("iam").list_saml_providers, "InvalidAction", "ListSAMLProviders"),
        (service("dax").describe_clusters, "UnknownOperationException", "AmazonDAXV3.DescribeClusters"),
        (service("kms").list_keys, "UnknownOperationException", "TrentService.ListKeys"),
    ):
        answer = refused(call)
        assert (answer.status, answer.code) == (400, code)
        assert answer.message.startswith(f"Stator does not support {name}.")


@pytest.fixture(scope="module")
def verifying(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """A node of another account that verifies signatures, and each kind of cache in front of it."""
    folder = tmp_path_factory.mktemp("verifying")
    key = {"accessKeyId": ACCESS_KEY, "secretAccessKey": SECRET_KEY, "principal": "R&D"}
    (folder / "keys.json").write_text(json.dumps({"credentials": [key]}))
    keys = [f"--credentials-file={folder / 'keys.json'}", f"--account-id={ACCOUNT}"]
    region = f"--region={REGION}"
    flags = [region, f"--aws-access-key-id={ACCESS_KEY}", f"--aws-secret-access-key={SECRET_KEY}"]
    with (
        DevNode(folder / "node", region, *keys, data=None) as node,
        DaxProxy("serve", folder / "serve", node.url, *flags, *keys) as serve,
        DaxProxy("dev", folder / "dev", node.url, *flags, data=None) as dev,
        DaxProxy("sidecar", folder / "sidecar", serve.url, *flags, data=None) as sidecar,
    ):
        yield {program.name: program.url for program in (node, serve, dev, sidecar)}


@pytest.mark.parametrize("program", ["node", "serve", "dev", "sidecar"])
def test_the_signature_names_the_caller(
    verifying: dict[str, str], program: str, refused: Callable[..., Refused]
) -> None:
    sts = partial(
        boto3.client,
        "sts",
        REGION,
        endpoint_url=verifying[program],
        aws_access_key_id=ACCESS_KEY,
        aws_secret_access_key=SECRET_KEY,
    )
    assert sts().get_caller_identity()["Arn"] == f"arn:aws:iam::{ACCOUNT}:user/R&D"
    for caller, code in (
        (sts(aws_access_key_id="unknown"), "InvalidClientTokenId"),
        (sts(aws_secret_access_key="wrong"), "SignatureDoesNotMatch"),
        (sts(config=Config(signature_version=UNSIGNED)), "MissingAuthenticationToken"),
    ):
        answer = refused(caller.get_caller_identity)
        assert (answer.status, answer.code) == (403, code)


@pytest.mark.parametrize("program", ["node", "serve", "dev", "sidecar"])
def test_auto_scaling_never_runs_with_the_key_of_a_cache(
    verifying: dict[str, str], program: str, refused: Callable[..., Refused]
) -> None:
    def targets(key: str) -> list[object]:
        keys = {"aws_access_key_id": key, "aws_secret_access_key": SECRET_KEY}
        scaling = boto3.client("application-autoscaling", REGION, endpoint_url=verifying[program], **keys)
        return scaling.describe_scalable_targets(ServiceNamespace="dynamodb")["ScalableTargets"]

    assert targets(ACCESS_KEY) == []
    assert refused(targets, "unknown").code == "UnrecognizedClientException"
