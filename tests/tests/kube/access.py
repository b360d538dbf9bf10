"""Reads and writes an order with boto3, under the environment that the webhook gave a pod. Prints what each call got.

No image of the suite has an SDK, so this runs outside the pod, with a token that is bound to it.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import boto3
from botocore.exceptions import ClientError

namespace, pod, endpoint = sys.argv[1:]


def kubectl(*arguments: str) -> str:
    return subprocess.check_output(["kubectl", "--namespace", namespace, *arguments], text=True)


def environment(folder: Path) -> dict[str, str]:
    """Does the kubelet's work, with `folder` as the projected volume."""
    spec = json.loads(kubectl("get", "pod", pod, "--output=json"))["spec"]
    settings = json.loads(kubectl("get", "configmap", "default-client", "--output=json"))["data"]
    found: dict[str, str] = {}
    for variable in spec["containers"][0]["env"]:
        value = variable.get("value") or settings.get(variable["valueFrom"]["configMapKeyRef"]["key"])
        if value:
            value = re.sub(r"\$\((\w+)\)", lambda match: found[match[1]], value)
            value = value.replace(settings["endpoint"], endpoint)
            found[variable["name"]] = value.replace("/var/run/secrets/stator.dev", str(folder))
    volume = next(volume for volume in spec["volumes"] if volume["name"] == "stator-identity")
    token, authority = volume["projected"]["sources"]
    audience = f"--audience={token['serviceAccountToken']['audience']}"
    bound = ["--bound-object-kind=Pod", f"--bound-object-name={pod}"]
    (folder / "token").write_text(kubectl("create", "token", spec["serviceAccountName"], audience, *bound).strip())
    if "AWS_CA_BUNDLE" in found:
        template = '--output=go-template={{index .data "ca.crt" | base64decode}}'
        (folder / "ca.crt").write_text(kubectl("get", "secret", authority["secret"]["name"], template))
    return found


with tempfile.TemporaryDirectory() as directory:
    injected = environment(Path(directory))
    assert injected["AWS_ENDPOINT_URL_STS"] == injected["AWS_ENDPOINT_URL_DYNAMODB"] == endpoint, injected
    os.environ.clear()
    os.environ.update(injected, HOME=directory, AWS_EC2_METADATA_DISABLED="true")
    client = boto3.client("dynamodb")
    key = {"customerId": {"S": "access"}, "orderId": {"S": "1"}}
    for name in ("get_item", "get_item", "update_item"):
        try:
            answer = getattr(client, name)(TableName="orders", Key=key)
            print(answer["ResponseMetadata"]["HTTPHeaders"].get("x-stator-cache", "ok"), end=" ")
        except ClientError as error:
            code = error.response["Error"]["Code"]
            print("denied" if code.startswith("AccessDenied") else code, end=" ")
