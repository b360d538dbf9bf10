"""What scripts and containers rely on when they start `storage-node dev`."""

import os
import socket
import subprocess
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from harness import HOST, DevNode

pytestmark = pytest.mark.extended


def storage_node(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [os.environ["STATOR_STORAGE_NODE"], *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_the_first_call_works_as_soon_as_the_port_is_open(tmp_path: Path) -> None:
    node = DevNode(tmp_path / "node")
    once = Config(retries={"total_max_attempts": 1})
    keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
    client = boto3.client("dynamodb", "us-east-1", endpoint_url=node.url, config=once, **keys)
    check = ["ready", f"--ops-listen=0.0.0.0:{node.ops}"]
    assert storage_node(*check).returncode == 1
    with node.killed_at_exit(wait=False):
        is_open = False
        while not is_open:
            assert node.process.poll() is None
            with socket.socket() as attempt:
                is_open = attempt.connect_ex((HOST, node.port)) == 0
        assert client.list_tables()["TableNames"] == []
        ready = storage_node(*check)
        assert (ready.returncode, ready.stdout) == (0, "ready\n")


def test_the_arguments_of_dynamodb_local_are_refused_with_their_equivalents() -> None:
    refused = storage_node("dev", "-jar", "DynamoDBLocal.jar", "-sharedDb")
    assert refused.returncode == 2
    assert "-sharedDb: write --shared-db" in refused.stderr
