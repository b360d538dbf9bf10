"""Every operation of the installed botocore answers something typed, and the compatibility page agrees."""

import json
import pathlib

import botocore.session
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session
from conftest import ACCESS_KEY, REGION, SECRET_KEY, create_table

PAGE = pathlib.Path(__file__).parents[2] / "docs/reference/compatibility.md"
MODELS = [botocore.session.get_session().get_service_model(name) for name in ("dynamodb", "dynamodbstreams")]
OPERATIONS = [(model.metadata["targetPrefix"], name) for model in MODELS for name in model.operation_names]


def call(endpoint, target, body):
    request = AWSRequest(
        "POST",
        endpoint,
        data=body,
        headers={"X-Amz-Target": target, "Content-Type": "application/x-amz-json-1.0"},
    )
    SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "dynamodb", REGION).add_auth(request)
    return URLLib3Session().send(request.prepare())


@pytest.mark.parametrize(("prefix", "name"), OPERATIONS, ids=[name for _, name in OPERATIONS])
@pytest.mark.parametrize("body", ["{}", '{"TableName":"no-such-table"}'])
def test_every_operation_answers_something_typed(endpoint, prefix, name, body):
    answer = call(endpoint, f"{prefix}.{name}", body)
    assert answer.status_code in (200, 400), answer.content
    if answer.status_code == 400:
        error = answer.content.decode()
        assert '"__type":"' in error
        assert "UnknownOperationException" not in error


def row(name):
    """What the compatibility page says of the operation."""
    (line,) = [line for line in PAGE.read_text().splitlines() if line.startswith(f"| {name} |")]
    return line.split("|")[2].strip()


@pytest.fixture(scope="module")
def legal_requests(client):
    """Requests that the service would take, for the operations that are not built."""
    name = create_table(client)
    table = {"TableName": name}
    stream = {**table, "StreamArn": "arn:aws:kinesis:us-east-1:000000000000:stream/abc"}
    yield {
        "EnableKinesisStreamingDestination": stream,
        "UpdateKinesisStreamingDestination": stream,
    }
    client.delete_table(TableName=name)


@pytest.fixture
def only_node(request):
    if request.node.callspec.params["endpoint"] != "node":
        pytest.skip("the page is about the storage node")


@pytest.mark.parametrize(("prefix", "name"), OPERATIONS, ids=[name for _, name in OPERATIONS])
def test_the_compatibility_page_says_what_the_node_says(only_node, endpoint, request, prefix, name):
    # A cluster would refuse the settings of their table, so they are made after the skip.
    body = json.dumps(request.getfixturevalue("legal_requests").get(name, {}))
    answer = call(endpoint, f"{prefix}.{name}", body).content.decode()
    assert ("is not supported by this version" in answer) == ("not built" in row(name)), answer


@pytest.mark.parametrize("name", [name for name in MODELS[0].operation_names if row(name) != "built"])
def test_what_is_not_built_asks_for_the_members_of_the_model(only_node, endpoint, name):
    required = MODELS[0].operation_model(name).input_shape.required_members
    answer = call(endpoint, f"DynamoDB_20120810.{name}", "{}").content.decode()
    assert answer.count("Value null at") == len(required)
    for member in required:
        assert f"Value null at '{member[0].lower()}{member[1:]}' failed" in answer


def test_what_cannot_be_made_yet_is_answered_truthfully(client, hash_table, refused):
    """Tools list these of every account they look at."""
    assert client.list_global_tables()["GlobalTables"] == []
    destinations = client.describe_kinesis_streaming_destination(TableName=hash_table)
    assert (destinations["TableName"], destinations["KinesisDataStreamDestinations"]) == (hash_table, [])
    backup = "arn:aws:dynamodb:us-east-1:000000000000:table/abc/backup/01489602797149-73d8d5bc"
    for call, parameters, code in (
        (client.describe_backup, {"BackupArn": backup}, "BackupNotFoundException"),
        (client.delete_backup, {"BackupArn": backup}, "BackupNotFoundException"),
        (client.describe_export, {"ExportArn": backup.replace("backup", "export")}, "ExportNotFoundException"),
        (client.describe_import, {"ImportArn": backup.replace("backup", "import")}, "ImportNotFoundException"),
        (client.describe_global_table, {"GlobalTableName": "abc"}, "GlobalTableNotFoundException"),
        (client.describe_global_table_settings, {"GlobalTableName": "abc"}, "GlobalTableNotFoundException"),
        (client.update_global_table_settings, {"GlobalTableName": "abc"}, "GlobalTableNotFoundException"),
    ):
        assert refused(call, **parameters).code == code
    missing = "Global table with name: 'abc' does not exist."
    answer = refused(client.describe_global_table, GlobalTableName="abc")
    assert answer.message == f"Global table not found: {missing}"
    for call in (client.describe_global_table_settings, client.update_global_table_settings):
        assert refused(call, GlobalTableName="abc").message == missing
    # Such an id cannot be one, and that comes before any look.
    none = {"BackupArn": backup.rsplit("/", 1)[0] + "/none"}
    for call, more in ((client.describe_backup, {}), (client.restore_table_from_backup, {"TargetTableName": "abc"})):
        assert refused(call, **none, **more).code == "ValidationException"


NO_TABLE = "arn:aws:dynamodb:us-east-1:000000000000:table/nopes"


def test_what_cannot_be_made_of_a_table_is_refused_as_by_the_service(client, hash_table, refused):
    """Of a table that is missing, or lacks what is needed."""
    stream = "arn:aws:kinesis:us-east-1:000000000000:stream/abc"
    backup = ("TableNotFoundException", "Table not found: nopes")
    other = ("ResourceNotFoundException", "Requested resource not found: Table: nopes not found")
    for call, parameters, answer in (
        (client.create_backup, {"TableName": "nopes", "BackupName": "abc"}, backup),
        (
            client.export_table_to_point_in_time,
            {"TableArn": NO_TABLE, "S3Bucket": "abc"},
            ("TableNotFoundException", f"Table not found: {NO_TABLE}"),
        ),
        (
            client.restore_table_to_point_in_time,
            {"SourceTableName": "nopes", "TargetTableName": "abc", "UseLatestRestorableTime": True},
            backup,
        ),
        (client.describe_kinesis_streaming_destination, {"TableName": "nopes"}, other),
        (client.enable_kinesis_streaming_destination, {"TableName": "nopes", "StreamArn": stream}, other),
    ):
        error = refused(call, **parameters)
        assert (error.code, error.message) == answer
    alone = ("ResourceNotFoundException", f"Global table with name: '{hash_table}' does not exist.")
    legacy = (
        "ValidationException",
        (
            "One or more parameter values were invalid: DynamoDB global tables version 2017.11.29 is not supported. We "
            "recommend using DynamoDB global tables version 2019.11.21, instead of version 2017.11.29 (Legacy)."
        ),
    )
    inactive = (
        "ValidationException",
        (
            "Table is not in a valid state to enable Kinesis Streaming Destination: KinesisStreamingDestination must be "
            "ACTIVE to perform DISABLE operation."
        ),
    )
    table = {"TableName": hash_table}
    for call, parameters, answer in (
        (client.describe_table_replica_auto_scaling, table, alone),
        (client.update_table_replica_auto_scaling, table, alone),
        (client.create_global_table, {"GlobalTableName": hash_table, "ReplicationGroup": []}, legacy),
        (
            client.update_global_table,
            {"GlobalTableName": hash_table, "ReplicaUpdates": [{"Create": {"RegionName": "us-west-2"}}]},
            legacy,
        ),
        (client.disable_kinesis_streaming_destination, {**table, "StreamArn": stream}, inactive),
        (client.describe_backup, {"BackupArn": "abc"}, ("ValidationException", "Invalid Backup ARN")),
    ):
        error = refused(call, **parameters)
        assert (error.code, error.message) == answer
    arn = client.describe_table(TableName=hash_table)["Table"]["TableArn"]
    for call, parameters in (
        (client.export_table_to_point_in_time, {"TableArn": arn, "S3Bucket": "abc"}),
        (
            client.restore_table_to_point_in_time,
            {"SourceTableArn": arn, "TargetTableName": "abc", "UseLatestRestorableTime": True},
        ),
    ):
        error = refused(call, **parameters)
        assert error.code == "PointInTimeRecoveryUnavailableException"
        assert error.message == f"Point in time recovery is not enabled for table '{hash_table}'"


def test_a_table_that_is_there_is_not_imported(client, hash_table, refused):
    error = refused(
        client.import_table,
        S3BucketSource={"S3Bucket": "abc"},
        InputFormat="ION",
        TableCreationParameters={
            "TableName": hash_table,
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "BillingMode": "PAY_PER_REQUEST",
        },
    )
    assert (error.code, error.message) == ("ResourceInUseException", f"Table already exists: {hash_table}")
