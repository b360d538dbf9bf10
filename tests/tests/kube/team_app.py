"""An application that creates its table, and writes until it is killed. It has the environment of a pod with a role.

It prints each acknowledged item, with the access key of the session that has written it.
"""

import contextlib
import itertools
import time

import boto3
from botocore.exceptions import BotoCoreError, ClientError

TABLE = "blog.visits"

session = boto3.Session()
client = session.client("dynamodb")
client.create_table(
    TableName=TABLE,
    BillingMode="PAY_PER_REQUEST",
    KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
)
client.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
assert client.list_tables()["TableNames"] == ["blog.posts", TABLE]
for number in itertools.count():
    with contextlib.suppress(BotoCoreError, ClientError):
        client.put_item(TableName=TABLE, Item={"id": {"S": str(number)}})
        print(number, session.get_credentials().access_key, flush=True)
    time.sleep(0.2)
