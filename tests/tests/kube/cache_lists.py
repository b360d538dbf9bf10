"""A DAX client writes an item, prints a line, and waits for one. Then it writes again, with the id of the same attribute list."""

import os
import socket
import sys
import time
import uuid
from urllib.parse import urlparse

import boto3
import botocore.session
from amazondax.DaxClient import DaxClient
from amazondax.Tube import SocketTubePool

TABLE = "orders"
KEY = {"customerId": {"S": "lists"}, "orderId": {"S": "1"}}
# No other client can have told the cache this name.
NAME = f"note-{uuid.uuid4().hex}"

url = urlparse(os.environ["AWS_ENDPOINT_URL_DYNAMODB"])
credentials = botocore.session.get_session().get_credentials()
# AmazonDaxClient has one such client for each address, and forgets its ids with the address. That of the Service stays.
address = (url.hostname, url.port)
dax = DaxClient(SocketTubePool("dax", url.hostname, address, socket.AF_INET, lambda: credentials, "us-east-1"))


def put(text):
    deadline = time.monotonic() + 60
    while True:
        try:
            return dax.put_item(TableName=TABLE, Item={**KEY, NAME: {"S": text}})
        except Exception as error:
            if time.monotonic() > deadline:
                raise
            print(f"{type(error).__name__}: {error}", file=sys.stderr)
            time.sleep(1)


put("before")
print("written", flush=True)
sys.stdin.readline()
put("after")
old = boto3.client("dynamodb").delete_item(TableName=TABLE, Key=KEY, ReturnValues="ALL_OLD")["Attributes"]
assert old == {**KEY, NAME: {"S": "after"}}, old
