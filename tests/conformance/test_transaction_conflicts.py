"""Transactions, single writes and transactional reads of the same items take turns: a node of its own."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from conftest import create_table
from test_ttl import own_node

CALLS = 20


def test_no_call_fails_with_a_conflict_and_each_read_sees_one_moment(own_node):
    client = own_node.client
    table = create_table(client)
    keys = [{"pk": {"S": name}} for name in ("a", "b", "c", "d")]
    add = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}

    def transact() -> None:
        client.transact_write_items(TransactItems=[{"Update": {"TableName": table, "Key": key, **add}} for key in keys])

    def write() -> None:
        client.update_item(TableName=table, Key=keys[0], **add)

    def read() -> list[int]:
        found = client.transact_get_items(TransactItems=[{"Get": {"TableName": table, "Key": key}} for key in keys])
        counts = [int(response["Item"]["n"]["N"]) for response in found["Responses"]]
        assert len(set(counts[1:])) == 1
        return counts

    def repeat(call: Callable[[], object]) -> None:
        for _ in range(CALLS):
            call()

    transact()
    with ThreadPoolExecutor(7) as pool:
        list(pool.map(repeat, [transact, write, transact, write, transact, write, read]))
    assert read() == [1 + 6 * CALLS] + [1 + 3 * CALLS] * 3


def test_transactions_on_one_item_wait_for_each_other(own_node):
    client = own_node.client
    table = create_table(client)
    key = {"pk": {"S": "hot"}}
    add = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}

    def transact(_: int) -> bool:
        """Whether it was committed. A stalled machine may cancel one, but only after a wait of a second."""
        began = time.monotonic()
        try:
            client.transact_write_items(TransactItems=[{"Update": {"TableName": table, "Key": key, **add}}])
        except client.exceptions.TransactionCanceledException:
            assert time.monotonic() - began > 0.9
            return False
        return True

    with ThreadPoolExecutor(8) as pool:
        committed = sum(pool.map(transact, range(40)))
    assert client.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"]["n"] == {"N": str(committed)}
