"""The object stores that the tests of backups use: a directory, and servers on this machine that speak S3 or Azure.

A store has buckets, and in them objects under keys. `variables` tell a node to keep its backups there.
"""

import base64
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import time
import uuid

import boto3
import pytest
from botocore.config import Config
from conftest import ACCESS_KEY, REGION, SECRET_KEY
from harness import files_in, free_ports

# Every client of S3 gets a key: without one it would ask the network for it.
KEY = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret-of-the-test"}
AZURE_ACCOUNT, AZURE_KEY = "test", base64.b64encode(b"secret").decode()


def new_bucket_name():
    return f"conformance-{uuid.uuid4().hex[:12]}"


class Directory:
    """A folder. In it lie the backups, and a folder for each bucket."""

    def __init__(self, folder):
        self.folder = folder
        self.variables = {"STATOR_BACKUP_STORE": folder.as_uri()}

    def new_bucket(self):
        name = new_bucket_name()
        (self.folder / name).mkdir()
        return name

    def buckets(self):
        return sorted(path.name for path in self.folder.iterdir())

    def put(self, bucket, key, body):
        path = self.folder / bucket / key
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(body)

    def get(self, bucket, key):
        return (self.folder / bucket / key).read_bytes()

    def keys(self, bucket, prefix=""):
        root = self.folder / bucket
        found = (path.relative_to(root).as_posix() for path in files_in(root))
        return sorted(key for key in found if key.startswith(prefix))


class S3:
    """An S3 server. `secret` is a new folder for the key, as nodes read it."""

    def __init__(self, url, key=KEY, secret=None):
        self.client = boto3.client(
            "s3",
            endpoint_url=url,
            region_name=REGION,
            aws_access_key_id=key["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=key["AWS_SECRET_ACCESS_KEY"],
            config=Config(s3={"addressing_style": "path"}),
        )
        self.made = []
        self.variables = {}
        if secret:
            secret.mkdir()
            for name, value in key.items():
                (secret / name).write_text(value)
            options = {"aws_endpoint": url, "aws_region": REGION, "aws_allow_http": "true"}
            self.variables = {
                "STATOR_BACKUP_STORE": f"s3://{self.new_bucket()}/nodes",
                "STATOR_BACKUP_OPTIONS": ",".join(f"{name}={value}" for name, value in options.items()),
                "STATOR_BACKUP_SECRET": str(secret),
            }

    def new_bucket(self):
        name = new_bucket_name()
        self.client.create_bucket(Bucket=name)
        self.made.append(name)
        return name

    def buckets(self):
        return sorted(self.made)

    def put(self, bucket, key, body):
        self.client.put_object(Bucket=bucket, Key=key, Body=body)

    def get(self, bucket, key):
        return self.client.get_object(Bucket=bucket, Key=key)["Body"].read()

    def keys(self, bucket, prefix=""):
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix)
        return sorted(found["Key"] for page in pages for found in page.get("Contents", []))


class Azure:
    """A server of Azure's Blob Storage, whose containers are the buckets."""

    def __init__(self, url, secret):
        from azure.storage.blob import BlobServiceClient  # not above: no other run needs it installed

        url = f"{url}/{AZURE_ACCOUNT}"
        self.client = BlobServiceClient(url, {"account_name": AZURE_ACCOUNT, "account_key": AZURE_KEY})
        secret.mkdir()
        (secret / "AZURE_STORAGE_ACCOUNT_KEY").write_text(AZURE_KEY)
        self.variables = {
            "STATOR_BACKUP_STORE": f"az://{self.new_bucket()}/nodes",
            "STATOR_BACKUP_OPTIONS": f"azure_storage_account_name={AZURE_ACCOUNT},azure_storage_endpoint={url}",
            "STATOR_BACKUP_SECRET": str(secret),
        }

    def new_bucket(self):
        return self.client.create_container(new_bucket_name()).container_name

    def buckets(self):
        return sorted(container.name for container in self.client.list_containers())

    def put(self, bucket, key, body):
        self.client.get_blob_client(bucket, key).upload_blob(body, overwrite=True)

    def get(self, bucket, key):
        return self.client.get_blob_client(bucket, key).download_blob().readall()

    def keys(self, bucket, prefix=""):
        return sorted(self.client.get_container_client(bucket).list_blob_names(name_starts_with=prefix))


@contextlib.contextmanager
def opened(kind, folder):
    """A store of our own, with its files in an empty folder."""
    if kind == "directory":
        yield Directory(folder)
        return
    (port,) = free_ports(1)
    if kind == "moto":
        arguments = [pathlib.Path(sys.executable).with_name("moto_server"), "-H", "127.0.0.1", "-p", str(port)]
    elif kind == "azurite":
        arguments = ["azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", str(port), "--location", str(folder)]
        arguments += ["--disableTelemetry", "--skipApiVersionCheck", "--silent"]
    elif kind == "minio":
        arguments = ["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", str(folder / "certs")]
        arguments += [str(folder / "objects")]
    elif kind == "seaweedfs":
        arguments = seaweedfs(folder, port)
    else:
        objects = folder / "objects"
        objects.mkdir()
        keys = ["--access-key-id", KEY["AWS_ACCESS_KEY_ID"], "--secret-access-key", KEY["AWS_SECRET_ACCESS_KEY"]]
        arguments = [os.environ["STATOR_S3_SERVER"], str(objects), "--port", str(port), *keys]
    with open(folder / "log", "wb") as log:
        environment = {**os.environ, "AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}"}
        environment |= {"MINIO_ROOT_USER": KEY["AWS_ACCESS_KEY_ID"], "MINIO_ROOT_PASSWORD": KEY["AWS_SECRET_ACCESS_KEY"]}
        environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        server = subprocess.Popen(arguments, stdout=log, stderr=log, env=environment)
    try:
        wait_for(port, server)
        yield (Azure if kind == "azurite" else S3)(f"http://127.0.0.1:{port}", secret=folder / "secret")
    finally:
        # Its files are thrown away, and SeaweedFS takes half a minute to shut down.
        server.kill()
        server.wait(timeout=20)
        if kind == "seaweedfs":
            # It has a socket for most of its ports, always in this folder.
            for number in (argument.split("=")[1] for argument in arguments if ".port" in argument.split("=")[0]):
                for path in pathlib.Path("/tmp").glob(f"seaweedfs-*-{number}.sock"):
                    path.unlink()


def seaweedfs(folder, port):
    """The command that runs all servers of SeaweedFS in one process, with S3 on `port`."""
    key = {"accessKey": KEY["AWS_ACCESS_KEY_ID"], "secretKey": KEY["AWS_SECRET_ACCESS_KEY"]}
    identity = {"name": "test", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (folder / "objects").mkdir()
    others = [f"{server}.port{kind}" for server in ("master", "volume", "filer") for kind in ("", ".grpc")]
    others.append("s3.port.grpc")
    flags = dict(zip(others, free_ports(len(others))))
    flags |= {"ip": "127.0.0.1", "dir": folder / "objects", "master.telemetry": "false"}
    flags |= {"s3": "true", "s3.port": port, "s3.port.iceberg": 0, "s3.config": folder / "s3.json"}
    # Each bucket takes several volumes.
    flags |= {"volume.max": 5000, "master.volumeSizeLimitMB": 64, "volume.minFreeSpace": "100MiB"}
    return ["weed", "server", *(f"-{name}={value}" for name, value in flags.items())]


def wait_for(port, server):
    # Azurite needs seconds of processor time to start, and the long run keeps the machine busy.
    deadline = time.monotonic() + 120
    while True:
        with socket.socket() as attempt:
            if attempt.connect_ex(("127.0.0.1", port)) == 0:
                return
        assert server.poll() is None and time.monotonic() < deadline, f"{server.args} does not serve"
        time.sleep(0.05)


@contextlib.contextmanager
def of_run(options, folder):
    """The store that the flags of this run name."""
    if options.getoption("--endpoint") is None:
        with opened(options.getoption("--object-store"), folder) as store:
            yield store
        return
    url = options.getoption("--s3-endpoint")
    if url is None:
        pytest.skip("needs --s3-endpoint")
    yield S3(url, {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY})
