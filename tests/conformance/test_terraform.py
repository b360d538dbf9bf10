"""Terraform and its AWS provider, with nothing set but the endpoint, the Region and a key. Part of the long run.

STATOR_TERRAFORM names the program, and STATOR_TERRAFORM_PLUGINS a folder with the provider somewhere below it.
"""

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from botocore.client import BaseClient
from conftest import ACCESS_KEY, REGION, SECRET_KEY, client_of
from harness import free_ports

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif("STATOR_TERRAFORM" not in os.environ, reason="needs Terraform"),
]
REGIONS = (REGION, "eu-west-1", "ap-south-1")


class Terraform:
    """A copy of one configuration in `terraform/`. Each has two states, chosen by its variable `changed`."""

    def __init__(self, configuration: str, endpoint: str, home: Path) -> None:
        self.folder = shutil.copytree(Path(__file__).parent / "terraform" / configuration, home / configuration)
        [provider] = Path(os.environ["STATOR_TERRAFORM_PLUGINS"]).rglob("terraform-provider-aws*")
        # An override needs no `terraform init` and no registry.
        (home / ".terraformrc").write_text(
            f'provider_installation {{\n  dev_overrides {{\n    "hashicorp/aws" = "{provider.parent}"\n  }}\n}}\n'
        )
        # Nothing is inherited, so no profile or proxy can lead to a real account.
        self.environment = {
            "HOME": str(home),
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
            "AWS_EC2_METADATA_DISABLED": "true",
            "CHECKPOINT_DISABLE": "1",
        }

    def run(self, *arguments: str) -> None:
        command = [os.environ["STATOR_TERRAFORM"], *arguments, "-input=false", "-no-color"]
        subprocess.run(command, cwd=self.folder, env=self.environment, timeout=600, check=True)

    def apply(self, *, changed: bool) -> None:
        """Fails unless the next plan is empty."""
        self.environment["TF_VAR_changed"] = str(changed).lower()
        self.run("apply", "-auto-approve")
        self.run("plan", "-detailed-exitcode")

    def destroy(self) -> None:
        self.run("destroy", "-auto-approve")


def managed_tables(client: BaseClient) -> set[str]:
    return {name for name in client.list_tables()["TableNames"] if name.startswith("terraform-")}


@pytest.mark.endpoints("node", "cluster")
def test_tables(endpoint: str, client: BaseClient, tmp_path: Path) -> None:
    terraform = Terraform("tables", endpoint, tmp_path)
    terraform.apply(changed=False)
    created = client.describe_table(TableName="terraform-orders")["Table"]

    terraform.apply(changed=True)
    orders = client.describe_table(TableName="terraform-orders")["Table"]
    assert orders["TableId"] == created["TableId"], "changed in place"
    assert [index["IndexName"] for index in orders["GlobalSecondaryIndexes"]] == ["by-state"]
    tags = {tag["Key"]: tag["Value"] for tag in client.list_tags_of_resource(ResourceArn=orders["TableArn"])["Tags"]}
    assert tags == {"account": orders["TableArn"].split(":")[4], "stage": "second"}
    [item] = client.scan(TableName="terraform-settings", ConsistentRead=True)["Items"]
    assert item["names"] == {"SS": ["apple", "fig"]}
    scaling = client_of(endpoint, REGION, "application-autoscaling")
    settings = {"ServiceNamespace": "dynamodb", "ResourceIds": ["table/terraform-settings"]}
    [target] = scaling.describe_scalable_targets(**settings)["ScalableTargets"]
    assert target["MaxCapacity"] == 200

    terraform.destroy()
    assert scaling.describe_scalable_targets(**settings)["ScalableTargets"] == []
    assert not managed_tables(client) & {"terraform-orders", "terraform-settings"}


def test_iam(cluster: str, tmp_path: Path) -> None:
    terraform, iam = Terraform("iam", cluster, tmp_path), client_of(cluster, REGION, "iam")
    for changed, decision in ((False, "allowed"), (True, "implicitDeny")):
        terraform.apply(changed=changed)
        user = iam.get_user(UserName="terraform-app")["User"]["Arn"]
        answer = iam.simulate_principal_policy(PolicySourceArn=user, ActionNames=["dynamodb:ListTables"])
        assert answer["EvaluationResults"][0]["EvalDecision"] == decision

    terraform.destroy()
    assert iam.list_users()["Users"] == iam.list_roles()["Roles"] == iam.list_policies(Scope="Local")["Policies"] == []


@pytest.fixture
def clusters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """One endpoint for three Regions of three nodes each."""
    monkeypatch.syspath_prepend(Path(__file__).parents[1] / "tools")
    from regions import paired
    from regions_proxy import routed

    ports, key = iter(lambda: free_ports(1)[0], None), (ACCESS_KEY, SECRET_KEY)
    with paired(tmp_path, ports, nodes=3, names=REGIONS, key=key) as regions, routed(regions) as url:
        yield url


@pytest.mark.parametrize("servers", ["node", "clusters"])
def test_replica(servers: str, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    endpoint, table, key = request.getfixturevalue(servers), "terraform-global", {"pk": {"S": "a"}}
    clients = {region: client_of(endpoint, region) for region in REGIONS}

    def regions() -> set[str]:
        return {region for region, there in clients.items() if table in managed_tables(there)}

    terraform = Terraform("replica", endpoint, tmp_path)
    terraform.apply(changed=False)
    assert regions() == {REGION, "eu-west-1"}
    clients[REGION].put_item(TableName=table, Item=key)

    terraform.apply(changed=True)
    assert regions() == {REGION, "ap-south-1"}
    deadline = time.monotonic() + 30
    while "Item" not in clients["ap-south-1"].get_item(TableName=table, Key=key):
        assert time.monotonic() < deadline, "the item does not reach the new replica"
        time.sleep(0.1)

    terraform.destroy()
    assert regions() == set()
