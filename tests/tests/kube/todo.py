"""Uses the table `todos` from outside the cluster: `write GATEWAY_URL` or `read S3_URL`."""

import json
import os
import runpy
import sys
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

import boto3
import duckdb
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

EXAMPLE = Path(__file__).parents[3] / "examples/session-app/todo"
ISSUER = runpy.run_path(str(EXAMPLE / "issuer.py"))


def send(method: str, url: str, body: str, headers: dict[str, str]) -> int:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        return int(opener.open(urllib.request.Request(url, body.encode(), headers, method=method), timeout=30).status)
    except urllib.error.HTTPError as error:
        return error.code


def write(gateway: str, key: Path) -> object:
    """Returns the statuses of ann's and bob's PUT of a task of ann."""
    endpoint = os.environ["AWS_ENDPOINT_URL_DYNAMODB"]
    iam, role = boto3.client("iam", endpoint_url=endpoint), {"RoleName": "todo-user"}
    created = iam.create_open_id_connect_provider(Url="https://login.example", ClientIDList=["todo"])
    arn = created["OpenIDConnectProviderArn"]
    ISSUER["openssl"]("genrsa", "-out", key, "2048")
    members = {"Action": "PutOpenIDConnectProviderKeys", "Version": "2010-05-08", "OpenIDConnectProviderArn": arn}
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    request = AWSRequest("POST", endpoint, form, members | {"Keys": ISSUER["public_keys"](key)})
    SigV4Auth(boto3.Session().get_credentials(), "iam", "us-east-1").add_auth(request)
    assert send("POST", endpoint, request.prepare().body, dict(request.headers)) == 200
    iam.create_role(**role, AssumeRolePolicyDocument=(EXAMPLE / "trust.json").read_text())
    iam.put_role_policy(**role, PolicyName="own", PolicyDocument=(EXAMPLE / "own-items.json").read_text())
    statuses = []
    for user in ("ann", "bob"):
        headers = {"Authorization": f"Bearer {ISSUER['token'](key, user)}", "Content-Type": "application/json"}
        statuses.append(send("PUT", f"{gateway}/todos/ann/after", '{"v": [1, 0]}', headers))
    iam.delete_role_policy(**role, PolicyName="own")
    iam.delete_role(**role)
    iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=arn)
    return statuses


def read(store: str, folder: Path) -> object:
    """Returns the ids in DuckDB's view over a download of the Parquet copy."""
    s3 = boto3.client("s3", endpoint_url=store, aws_access_key_id="test", aws_secret_access_key="secret")
    (folder / "tables/todos/data").mkdir(parents=True)
    for found in s3.list_objects_v2(Bucket="backups", Prefix="tables/todos/")["Contents"]:
        (folder / found["Key"]).write_bytes(s3.get_object(Bucket="backups", Key=found["Key"])["Body"].read())
    duckdb.execute((folder / "tables/todos/duckdb.sql").read_text().replace("s3://backups", str(folder)))
    return [name for (name,) in duckdb.sql("SELECT id FROM todos ORDER BY id").fetchall()]


with tempfile.TemporaryDirectory() as scratch:
    print(json.dumps({"write": write, "read": read}[sys.argv[1]](sys.argv[2], Path(scratch, "files"))))
