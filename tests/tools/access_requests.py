"""A valid request for every operation, and requests that try to get past a limit on items and attributes."""

from access_support import ACCOUNT, REGION, Caller, Json, allow, definition, eventually, policy, strings

JOB = "01700000000000-0a1b2c3d"
SECRET = "classified"
Requests = list[tuple[str, Json]]


def filled_table(admin: Caller) -> Json:
    """Has a stream, an index whose sort key is `secret`, and the items `mine` and `theirs`."""
    key = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "secret", "KeyType": "RANGE"}]
    table = admin.new_table(
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "secret")],
        GlobalSecondaryIndexes=[{"IndexName": "by-secret", "KeySchema": key, "Projection": {"ProjectionType": "ALL"}}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    )
    for item in (strings(pk="mine", shown="yes", secret=SECRET), strings(pk="theirs", shown=SECRET, secret=SECRET)):
        admin.must("PutItem", TableName=table["TableName"], Item=item)
    stream = {"StreamArn": table["LatestStreamArn"]}
    eventually(lambda: admin.must("DescribeStream", **stream)["StreamDescription"]["Shards"])
    shard = admin.must("DescribeStream", **stream)["StreamDescription"]["Shards"][0]["ShardId"]
    start = {**stream, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
    return table | {"Start": start, "Iterator": admin.must("GetShardIterator", **start)}


def every_operation(table: Json) -> dict[str, Json]:
    name, arn = table["TableName"], table["TableArn"]
    named, key = {"TableName": name}, strings(pk="theirs")
    item, select = {**named, "Key": key}, {"Statement": f"SELECT * FROM \"{name}\" WHERE pk = 'theirs'"}
    backup = {"BackupArn": f"{arn}/backup/{JOB}"}
    kinesis = {**named, "StreamArn": f"arn:aws:kinesis:{REGION}:{ACCOUNT}:stream/changes"}
    legacy, replica = {"GlobalTableName": name}, {"RegionName": "eu-west-1"}
    groups = {
        "DescribeEndpoints DescribeLimits ListBackups ListBulkOperations ListContributorInsights ListExports": {},
        "ListGlobalTables ListImports ListStreams ListTables": {},
        "DeleteTable DescribeContinuousBackups DescribeContributorInsights DescribeKinesisStreamingDestination": named,
        "DescribeTable DescribeTableReplicaAutoScaling DescribeTimeToLive Scan UpdateTableReplicaAutoScaling": named,
        "DeleteItem GetItem UpdateItem": item,
        "DeleteBackup DescribeBackup": backup,
        "DeleteResourcePolicy GetResourcePolicy ListTagsOfResource": {"ResourceArn": arn},
        "CancelBulkOperation DescribeBulkOperation": {
            "BulkOperationArn": f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:bulk-operation/{JOB}"
        },
        "DisableKinesisStreamingDestination EnableKinesisStreamingDestination": kinesis,
        "UpdateKinesisStreamingDestination": {
            **kinesis,
            "UpdateKinesisStreamingConfiguration": {"ApproximateCreationDateTimePrecision": "MICROSECOND"},
        },
        "DescribeGlobalTable DescribeGlobalTableSettings UpdateGlobalTableSettings": legacy,
        "CreateGlobalTable": {**legacy, "ReplicationGroup": [replica]},
        "UpdateGlobalTable": {**legacy, "ReplicaUpdates": [{"Create": replica}]},
        "BatchExecuteStatement": {"Statements": [select]},
        "BatchGetItem": {"RequestItems": {name: {"Keys": [key]}}},
        "BatchWriteItem": {"RequestItems": {name: [{"DeleteRequest": {"Key": key}}]}},
        "CreateBackup": {**named, "BackupName": "taken"},
        "CreateTable": definition("taken"),
        "DescribeExport": {"ExportArn": f"{arn}/export/{JOB}"},
        "DescribeImport": {"ImportArn": f"{arn}/import/{JOB}"},
        "DescribeStream": {"StreamArn": table["LatestStreamArn"]},
        "ExecuteStatement": select,
        "ExecuteTransaction": {"TransactStatements": [select]},
        "ExportTableToPointInTime": {"TableArn": arn, "S3Bucket": "exports"},
        "GetRecords": table["Iterator"],
        "GetShardIterator": table["Start"],
        "ImportTable": {
            "S3BucketSource": {"S3Bucket": "exports"},
            "InputFormat": "DYNAMODB_JSON",
            "TableCreationParameters": definition("taken"),
        },
        "PutItem": {**named, "Item": key},
        "PutResourcePolicy": {"ResourceArn": arn, "Policy": policy(allow("dynamodb:*", Principal={"AWS": ACCOUNT}))},
        "Query": {**named, "KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": key["pk"]}},
        "RestoreTableFromBackup": {**backup, "TargetTableName": "taken"},
        "RestoreTableToPointInTime": {
            "SourceTableName": name,
            "TargetTableName": "taken",
            "UseLatestRestorableTime": True,
        },
        "SearchVectors": {**named, "IndexName": "by-secret", "SearchVector": [{"N": "1"}], "TopK": 1},
        "StartBulkPutItems": {
            **named,
            "InputS3Configuration": {"S3Bucket": "exports", "InputFormat": "DYNAMODB_JSON"},
            "OutputS3Configuration": {"S3Bucket": "exports", "OutputType": ["ERROR"]},
        },
        "TagResource": {"ResourceArn": arn, "Tags": [{"Key": "a", "Value": "b"}]},
        "TransactGetItems": {"TransactItems": [{"Get": item}]},
        "TransactWriteItems": {"TransactItems": [{"Delete": item}]},
        "UntagResource": {"ResourceArn": arn, "TagKeys": ["a"]},
        "UpdateContinuousBackups": {**named, "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}},
        "UpdateContributorInsights": {**named, "ContributorInsightsAction": "ENABLE"},
        "UpdateTable": {**named, "DeletionProtectionEnabled": True},
        "UpdateTimeToLive": {**named, "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "ends"}},
    }
    return {operation: body for operations, body in groups.items() for operation in operations.split()}


def limited_rights() -> list[Json]:
    """The developer guide's conditions, but on all actions: only the item `mine`, and only `pk` and `shown`."""
    limits = {
        "ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["mine"], "dynamodb:Attributes": ["pk", "shown"]},
        "StringEqualsIfExists": {
            "dynamodb:Select": "SPECIFIC_ATTRIBUTES",
            "dynamodb:ReturnValues": ["NONE", "UPDATED_OLD", "UPDATED_NEW"],
        },
        "BoolIfExists": {"dynamodb:FullTableScan": "false"},
    }
    return [allow("dynamodb:*", Condition=limits), allow("dynamodb:Scan", Effect="Deny"), allow("s3:*")]


def limited_requests(table: Json) -> tuple[Requests, Requests]:
    """Requests within `limited_rights`, and requests beyond them."""
    name, mine, theirs = table["TableName"], strings(pk="mine"), strings(pk="theirs")
    item, shown = {"TableName": name, "Key": mine}, {"ProjectionExpression": "shown"}
    query = {"TableName": name, "KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": mine["pk"]}}
    legacy = {
        "TableName": name,
        "KeyConditions": {"pk": {"ComparisonOperator": "EQ", "AttributeValueList": [mine["pk"]]}},
        "AttributesToGet": ["shown"],
    }
    update = {**item, "UpdateExpression": "SET shown = shown"}
    fails, old = {"ConditionExpression": "attribute_not_exists(pk)"}, {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    probe, exists = {"ConditionExpression": "size(secret) > size(pk)"}, {"secret": {"ComparisonOperator": "NOT_NULL"}}

    def statement(text: str, **more: str) -> Requests:
        one = {"Statement": text.format(f'"{name}"'), **more}
        return [
            ("ExecuteStatement", one),
            ("BatchExecuteStatement", {"Statements": [one]}),
            ("ExecuteTransaction", {"TransactStatements": [one]}),
        ]

    within = [
        ("GetItem", item | shown),
        ("GetItem", item | {"AttributesToGet": ["shown"]}),
        ("Query", query | shown),
        ("Query", legacy),
        ("UpdateItem", update | {"ReturnValues": "UPDATED_NEW"}),
        ("UpdateItem", update),
        ("BatchGetItem", {"RequestItems": {name: {"Keys": [mine], **shown}}}),
        ("TransactGetItems", {"TransactItems": [{"Get": item | shown}]}),
        ("TransactWriteItems", {"TransactItems": [{"Update": update}]}),
        *statement("SELECT shown FROM {} WHERE pk = 'mine'"),
        *statement("UPDATE {} SET shown = 'yes' WHERE pk = 'mine'"),
    ]
    everything = every_operation(table)
    whole = "GetRecords ExportTableToPointInTime RestoreTableFromBackup RestoreTableToPointInTime StartBulkPutItems"
    beyond = [
        ("GetItem", item),
        ("GetItem", item | shown | {"Key": theirs}),
        ("GetItem", item | shown | {"Key": theirs, "TableName": table["TableArn"]}),
        ("GetItem", item | {"ProjectionExpression": "#s", "ExpressionAttributeNames": {"#s": "secret"}}),
        ("GetItem", item | {"AttributesToGet": ["secret"]}),
        ("Query", query),
        ("Query", query | shown | {"ExpressionAttributeValues": {":k": theirs["pk"]}}),
        ("Query", query | shown | {"FilterExpression": "secret < :k"}),
        ("Query", legacy | {"QueryFilter": exists}),
        ("Query", query | shown | {"IndexName": "by-secret", "Limit": 1}),
        ("UpdateItem", update | {"ReturnValues": "ALL_NEW"}),
        ("UpdateItem", update | {"UpdateExpression": "SET shown = secret"}),
        ("UpdateItem", update | probe),
        ("UpdateItem", update | fails | old),
        ("UpdateItem", item | {"Expected": exists}),
        ("UpdateItem", item | {"AttributeUpdates": {"secret": {"Action": "DELETE"}}}),
        ("DeleteItem", item | {"ReturnValues": "ALL_OLD"}),
        ("PutItem", {"TableName": name, "Item": mine, **fails, **old}),
        ("PutItem", {"TableName": name, "Item": strings(pk="mine", secret="x")}),
        ("BatchGetItem", {"RequestItems": {name: {"Keys": [mine, theirs], **shown}}}),
        ("BatchGetItem", {"RequestItems": {name: {"Keys": [mine]}}}),
        ("BatchWriteItem", {"RequestItems": {name: [{"DeleteRequest": {"Key": key}} for key in (mine, theirs)]}}),
        ("TransactGetItems", {"TransactItems": [{"Get": item}]}),
        ("TransactWriteItems", {"TransactItems": [{"ConditionCheck": item | probe}]}),
        ("TransactWriteItems", {"TransactItems": [{"ConditionCheck": item | fails | old}]}),
        ("TransactWriteItems", {"TransactItems": [{"Delete": item}, {"Delete": item | {"Key": theirs}}]}),
        *statement("SELECT * FROM {} WHERE pk = 'mine'"),
        *statement("SELECT shown FROM {} WHERE pk IN ['mine', 'theirs']"),
        *statement("SELECT shown FROM {} WHERE pk = 'mine' OR shown > 'a'"),
        *statement("SELECT shown FROM {} WHERE pk = 'mine' AND NOT begins_with(secret, 'c')"),
        *statement("UPDATE {} SET shown = secret WHERE pk = 'mine'"),
        *statement("UPDATE {} SET shown = 'x' WHERE pk = 'mine' AND shown = 'no'", **old),
        *statement("DELETE FROM {} WHERE pk = 'theirs'"),
        *statement("INSERT INTO {} VALUE {{'pk': 'new'}}"),
        statement("DELETE FROM {} WHERE pk = 'mine' RETURNING ALL OLD *")[0],
        statement("EXISTS(SELECT * FROM {} WHERE pk = 'mine' AND secret > 'a')")[2],
        ("UpdateTable", {"TableName": name, "ReplicaUpdates": [{"Create": {"RegionName": "eu-west-1"}}]}),
        *((operation, everything[operation]) for operation in whole.split()),
    ]
    return within, beyond
