"""A cache node that wakes up does not overwrite newer items with the writes that have waited in its sockets."""

import pathlib
import signal
import socket
import time

import pytest
from botocore.client import BaseClient
from caches import Cache, until
from programs import conformance
from test_memory import PREAMBLE

pytestmark = pytest.mark.extended

KEY = {"pk": {"S": "a"}}
SUCCESS = b"\x80"


def test_a_write_from_before_a_stall_is_refused(node: str, direct: BaseClient, tmp_path: pathlib.Path) -> None:
    table = conformance.create_table(direct)
    delete = b"\x01\x1a\x3c\x69\x62\x21\x58" + bytes([len(table)]) + table.encode() + b"\x41a\xf6"
    with Cache(tmp_path, node) as cache:
        host, port = cache.address.split(":")
        with socket.create_connection((host, int(port)), timeout=60) as native:
            native.sendall(PREAMBLE + delete)
            assert native.recv(4096).startswith(SUCCESS)
            cache.signal(signal.SIGSTOP)
            time.sleep(0.5)
            native.sendall(delete)
            direct.put_item(TableName=table, Item=KEY)
            time.sleep(3)
            cache.signal(signal.SIGCONT)
            assert not native.recv(4096).startswith(SUCCESS)
            assert "Item" in direct.get_item(TableName=table, Key=KEY, ConsistentRead=True)
            until("a later write", lambda: native.sendall(delete) or native.recv(4096).startswith(SUCCESS))
