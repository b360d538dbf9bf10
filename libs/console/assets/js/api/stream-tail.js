// Follows all shards of a stream.

import { inParallel } from "./writing.js";

const RECORDS_PER_CALL = 1000;

export class StreamTail {
  /** The shards that are being read, by id: `{from, iterator}`. `from` tells GetShardIterator where to go on. */
  #open = new Map();
  #ended = new Set();
  #mustDiscover = true;
  #hasBegun = false;

  /** `start` is `LATEST` or `TRIM_HORIZON`. */
  constructor(client, streamArn, start) {
    Object.assign(this, { client, streamArn, start });
  }

  get shardCount() {
    return this.#open.size;
  }

  /** Reads each shard once. `onRecords` gets records in the order of their shard. Returns whether more may be waiting. */
  async read(onRecords, signal) {
    if (this.#mustDiscover || this.#open.size === 0) await this.#discover(signal);
    let isBehind = false;
    const readShard = async ([id, shard]) => {
      const records = await this.#readShard(id, shard, signal);
      isBehind ||= records.length === RECORDS_PER_CALL;
      onRecords(records);
    };
    await inParallel([...this.#open], readShard, signal);
    return isBehind;
  }

  async #discover(signal) {
    const shards = [];
    let ExclusiveStartShardId;
    do {
      const { StreamDescription } = await this.client.call(
        "DescribeStream",
        { StreamArn: this.streamArn, ExclusiveStartShardId },
        signal,
      );
      shards.push(...StreamDescription.Shards);
      ExclusiveStartShardId = StreamDescription.LastEvaluatedShardId;
    } while (ExclusiveStartShardId);

    const skipsPast = !this.#hasBegun && this.start === "LATEST";
    const listed = new Set(shards.map(({ ShardId }) => ShardId));
    if (skipsPast) {
      shards
        .filter((shard) => shard.SequenceNumberRange?.EndingSequenceNumber)
        .forEach(({ ShardId }) => this.#ended.add(ShardId));
    }
    for (const { ShardId, ParentShardId } of shards) {
      const waitsForParent = listed.has(ParentShardId) && !this.#ended.has(ParentShardId);
      if (this.#ended.has(ShardId) || this.#open.has(ShardId) || waitsForParent) continue;
      this.#open.set(ShardId, { from: { ShardIteratorType: skipsPast ? "LATEST" : "TRIM_HORIZON" } });
    }
    this.#hasBegun = true;
    // The child of a shard that has ended may be listed only later.
    const parents = new Set(shards.map(({ ParentShardId }) => ParentShardId));
    this.#mustDiscover = shards.some(({ ShardId }) => this.#ended.has(ShardId) && !parents.has(ShardId));
  }

  async #readShard(ShardId, shard, signal) {
    try {
      shard.iterator ??= (
        await this.client.call("GetShardIterator", { StreamArn: this.streamArn, ShardId, ...shard.from }, signal)
      ).ShardIterator;
      const { Records = [], NextShardIterator } = await this.client.call(
        "GetRecords",
        { ShardIterator: shard.iterator, Limit: RECORDS_PER_CALL },
        signal,
      );
      shard.iterator = NextShardIterator;
      if (Records.length > 0)
        shard.from = {
          ShardIteratorType: "AFTER_SEQUENCE_NUMBER",
          SequenceNumber: Records.at(-1).dynamodb.SequenceNumber,
        };
      if (!NextShardIterator) {
        this.#open.delete(ShardId);
        this.#ended.add(ShardId);
        this.#mustDiscover = true;
      }
      return Records;
    } catch (error) {
      // An iterator lasts 15 minutes, and a hidden page asks for nothing.
      if (error.code === "TrimmedDataAccessException") shard.from = { ShardIteratorType: "TRIM_HORIZON" };
      else if (error.code !== "ExpiredIteratorException") throw error;
      shard.iterator = undefined;
      return [];
    }
  }
}
