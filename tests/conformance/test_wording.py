"""Texts that the service has changed (libs/model/src/wording.rs); the classic ones have tests of their own."""

from conftest import create_table

WRONG = "One or more parameter values were invalid: "


def test_the_current_words(client, invalid):
    table = create_table(client)
    invalid(
        "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates, "
        "SSESpecification, ReplicaUpdates, MultiAccountReplicaReady, ReplicaTransitRoleArn, MultiRegionConsistency, "
        "DeletionProtectionEnabled, OnDemandThroughput, WarmThroughput or TableClass is required",
        client.update_table,
        TableName=table,
    )
    for clause, kind, operand in (("ADD", "STRING", {"S": "x"}), ("DELETE", "NUMBER", {"N": "1"})):
        invalid(
            "1 validation error detected: Invalid UpdateExpression: Incorrect operand type for operator or function; "
            f"operator: {clause}, operand type: {kind}, typeSet: ALLOWED_FOR_{clause}_OPERAND",
            client.update_item,
            TableName=table,
            Key={"pk": {"S": "a"}},
            UpdateExpression=f"{clause} v :v",
            ExpressionAttributeValues={":v": operand},
        )
    detected = "1 validation error detected: "
    item = {"TableName": table, "Item": {"pk": {"S": "a"}}}
    condition = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "a"}}}
    query = {"TableName": table, **condition}
    get = "Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES"
    keys = [{"pk": {"S": str(number)}} for number in range(101)]
    at_keys = f"Value at 'RequestItems.{table}.member.Keys' failed to satisfy constraint: "
    at_limit = "Value at 'Limit' failed to satisfy constraint: "
    for message, call, parameters in (
        (f"{detected}ReturnValues can only be ALL_OLD or NONE", client.put_item, {"ReturnValues": "ALL_NEW", **item}),
        (detected + get, client.query, {"Select": "SPECIFIC_ATTRIBUTES", **query}),
        (f"{detected}{at_limit}Member must have value greater than or equal to 1", client.query, {"Limit": 0, **query}),
        ("The requestItems parameter is required for BatchWriteItem", client.batch_write_item, {"RequestItems": {}}),
        (
            f"{detected}{at_keys}Member must have length less than or equal to 100",
            client.batch_get_item,
            {"RequestItems": {table: {"Keys": keys}}},
        ),
    ):
        invalid(message, call, **parameters)
    index = f"arn:aws:dynamodb:us-east-1:000000000000:table/{table}/index/i"
    for arn, words in (
        ("nonsense", "ARNs must start with 'arn:': nonsense"),
        ("arn:aws:s3:::bucket", "Provided Arn is not a DynamoDB resource arn: arn:aws:s3:::bucket"),
        (index, f"Invalid resource arn provided, only table or stream is accepted. Provided resource arn: {index}"),
    ):
        invalid(WRONG + words, client.tag_resource, ResourceArn=arn, Tags=[{"Key": "a", "Value": "b"}])


def test_a_wrong_capacity_mode_of_a_write_is_not_counted(client, hash_table, pk, invalid):
    message = (
        "Value 'X' at 'returnConsumedCapacity' failed to satisfy constraint: "
        "Member must satisfy enum value set: [INDEXES, TOTAL, NONE]"
    )
    for call, member in ((client.update_item, "Key"), (client.delete_item, "Key"), (client.put_item, "Item")):
        invalid(message, call, TableName=hash_table, ReturnConsumedCapacity="X", **{member: {"pk": pk}})
