"""An SDK's retry counts once. DynamoDB does not offer this."""

from collections.abc import Callable
from typing import Any

import pytest
from conftest import create_table, make_client

ADD = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}


@pytest.fixture(autouse=True)
def only_stator(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--endpoint"):
        pytest.skip("DynamoDB executes each attempt")


def retrying(endpoint: str, between: Callable[[], object] = lambda: None) -> Any:
    """Returns a client that loses the first answer of each write, calls `between`, and retries."""

    def after_attempt(attempts: int, operation: Any, **_: object) -> float | None:
        if attempts > 1 or operation.name.startswith("Describe"):
            return None
        between()
        return 0.001

    client = make_client(endpoint)
    client.meta.events.register_first("needs-retry.dynamodb", after_attempt)
    return client


def is_repeated(answer: dict[str, Any]) -> bool:
    return "x-stator-repeated" in answer["ResponseMetadata"]["HTTPHeaders"]


@pytest.mark.parametrize(("values", "expected"), [("NONE", None), ("UPDATED_NEW", {"n": {"N": "1"}})])
def test_an_add_counts_once_and_the_retry_gets_the_first_answer(
    endpoint: str, client: Any, hash_table: str, pk: Any, values: str, expected: Any
) -> None:
    update = {"TableName": hash_table, "Key": {"pk": pk}, **ADD}
    answer = retrying(endpoint).update_item(**update, ReturnValues=values)
    assert answer.get("Attributes") == expected
    assert is_repeated(answer)
    again = client.update_item(**update, ReturnValues="UPDATED_NEW")
    assert again["Attributes"] == {"n": {"N": "2"}}
    assert not is_repeated(again)


def test_a_caller_without_an_invocation_id_sees_no_change(endpoint: str, hash_table: str, pk: Any) -> None:
    anonymous = retrying(endpoint)
    anonymous.meta.events.register("before-send.dynamodb", lambda request, **_: drop_id(request))
    answer = anonymous.update_item(TableName=hash_table, Key={"pk": pk}, **ADD, ReturnValues="UPDATED_NEW")
    assert answer["Attributes"] == {"n": {"N": "2"}}


def drop_id(request: Any) -> None:
    del request.headers["amz-sdk-invocation-id"]


def test_a_conditional_write_does_not_fail_on_its_own_effect(endpoint: str, hash_table: str, pk: Any) -> None:
    sdk = retrying(endpoint)
    sdk.put_item(TableName=hash_table, Item={"pk": pk}, ConditionExpression="attribute_not_exists(pk)")
    sdk.delete_item(TableName=hash_table, Key={"pk": pk}, ConditionExpression="attribute_exists(pk)")
    sdk.execute_statement(Statement=f"""INSERT INTO "{hash_table}" VALUE {{'pk': ?}}""", Parameters=[pk])
    sdk.delete_table(TableName=create_table(sdk))


@pytest.mark.parametrize("operation", ["put_item", "update_item", "delete_item", "batch_write_item"])
def test_a_write_between_two_attempts_stays_and_is_read(
    endpoint: str, client: Any, hash_table: str, pk: Any, operation: str
) -> None:
    """A cache that stored the item of the repeated answer would serve it in place of the later one."""
    later = {"pk": pk, "n": {"N": "7"}}
    client.put_item(TableName=hash_table, Item={"pk": pk, "old": {"BOOL": True}})
    parameters: dict[str, dict[str, Any]] = {
        "put_item": {"TableName": hash_table, "Item": {"pk": pk}},
        "update_item": {"TableName": hash_table, "Key": {"pk": pk}, **ADD},
        "delete_item": {"TableName": hash_table, "Key": {"pk": pk}},
        "batch_write_item": {"RequestItems": {hash_table: [{"PutRequest": {"Item": {"pk": pk}}}]}},
    }
    sdk = retrying(endpoint, between=lambda: client.put_item(TableName=hash_table, Item=later))
    assert is_repeated(getattr(sdk, operation)(**parameters[operation]))
    if "x-stator-cache" in client.list_tables()["ResponseMetadata"]["HTTPHeaders"]:
        assert client.get_item(TableName=hash_table, Key={"pk": pk})["Item"] == later
    assert client.get_item(TableName=hash_table, Key={"pk": pk}, ConsistentRead=True)["Item"] == later
