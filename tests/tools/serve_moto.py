"""Runs moto's server, with a lock around the writes to Kinesis shards.

moto serves each request on its own thread, and numbers a record without a lock. Two concurrent writes to a shard can
then get the same sequence number, and one overwrites the other although both are acknowledged.
"""

import threading
from typing import Any

from moto.kinesis.models import Shard
from moto.server import main

LOCK = threading.Lock()
put_record = Shard.put_record


def put_record_with_lock(shard: Shard, *arguments: Any) -> str:
    with LOCK:
        return put_record(shard, *arguments)


if __name__ == "__main__":
    Shard.put_record = put_record_with_lock  # type: ignore[method-assign, assignment]
    main()
