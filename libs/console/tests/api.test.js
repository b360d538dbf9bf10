import assert from "node:assert/strict";
import { test } from "node:test";

import { Client } from "../assets/js/api/client.js";
import { Reading } from "../assets/js/api/reading.js";
import { StreamTail } from "../assets/js/api/stream-tail.js";
import { writeBatches } from "../assets/js/api/writing.js";

function clientOf(operations) {
  const client = new Client({}, {}, "region");
  client.call = async (operation, input) => operations[operation](input);
  return client;
}

test("a filter that matches nothing does not read a whole table for one click", async () => {
  let requests = 0;
  const client = clientOf({ Scan: () => ({ Items: [], LastEvaluatedKey: { id: { N: `${(requests += 1)}` } } }) });
  const reading = new Reading(client, { operation: "Scan", input: { FilterExpression: "a" } });
  await reading.readUpTo(50);
  assert.deepEqual([requests, reading.isComplete], [10, false]);
});

test("a batch that is throttled, or processed in part, is sent again", async () => {
  const stored = [];
  let calls = 0;
  const BatchWriteItem = ({ RequestItems: { table } }) => {
    if ((calls += 1) % 2 === 1) throw Object.assign(new Error(), { code: "ProvisionedThroughputExceededException" });
    stored.push(...table.slice(0, 20));
    return { UnprocessedItems: { table: table.slice(20) } };
  };
  const requests = [...Array(60).keys()];
  let written = 0;
  await writeBatches(clientOf({ BatchWriteItem }), "table", requests, { onWritten: (items) => (written += items) });
  assert.deepEqual([stored.sort((left, right) => left - right), written], [requests, 60]);
});

test("a stream is followed past an expired iterator and into a shard that appears later", async () => {
  const records = { parent: ["1", "2"], child: ["3"] };
  const Shards = [{ ShardId: "parent" }];
  let hasExpired = false;
  const client = clientOf({
    DescribeStream: () => ({ StreamDescription: { Shards } }),
    GetShardIterator: ({ ShardId, SequenceNumber }) => ({
      ShardIterator: [ShardId, records[ShardId].indexOf(SequenceNumber) + 1],
    }),
    GetRecords: ({ ShardIterator: [shard, position] }) => {
      if (position === 1 && !hasExpired) {
        hasExpired = true;
        throw Object.assign(new Error(), { code: "ExpiredIteratorException" });
      }
      const Records = records[shard]
        .slice(position, position + 1)
        .map((SequenceNumber) => ({ dynamodb: { SequenceNumber } }));
      return {
        Records,
        NextShardIterator: shard === "parent" && position === 1 ? undefined : [shard, position + Records.length],
      };
    },
  });
  const tail = new StreamTail(client, "arn", "TRIM_HORIZON");
  const seen = [];
  for (let round = 0; round < 8; round += 1) {
    if (round === 5) Shards.push({ ShardId: "child", ParentShardId: "parent" });
    await tail.read((batch) => seen.push(...batch.map(({ dynamodb }) => dynamodb.SequenceNumber)));
  }
  assert.deepEqual(seen, ["1", "2", "3"]);
});
