// The answer to a Query, Scan or SELECT, as far as it has been read.

import { itemSize } from "../core/values.js";

/** What the page holds in memory at most. */
export const ITEMS_MAX = 50_000;
export const BYTES_MAX = 64 * 2 ** 20;

/** A filter can drop every item of a large table. So one click reads only so many pages, of 1 MB at most each. */
const REQUESTS_PER_STEP = 10;
const FILTERED_LIMIT = 1000;

export class Reading {
  items = [];
  isComplete = false;
  /** Items that the server looked at. Undefined for PartiQL, which does not tell. */
  scanned;
  units = 0;
  seconds = 0;
  #bytes = 0;
  #position = {};

  constructor(client, call) {
    this.client = client;
    this.call = call;
  }

  /** Of items that are already there. */
  static of(items) {
    return Object.assign(new Reading(), { items, isComplete: true });
  }

  get isFull() {
    return this.items.length >= ITEMS_MAX || this.#bytes >= BYTES_MAX;
  }

  /** Reads until it has `count` items, or has done as much as one click may cost. */
  async readUpTo(count, signal) {
    const { input, operation } = this.call ?? {};
    const isFiltered =
      input?.FilterExpression || (operation === "ExecuteStatement" && /\bwhere\b/i.test(input.Statement));
    for (let step = 0; step < REQUESTS_PER_STEP && this.items.length < count && this.#canGoOn(); step += 1) {
      await this.#readPage(isFiltered ? FILTERED_LIMIT : count - this.items.length, signal);
    }
  }

  async readAll(signal, onProgress) {
    while (this.#canGoOn()) {
      await this.#readPage(undefined, signal);
      onProgress(this.items.length);
    }
  }

  #canGoOn() {
    return !this.isComplete && !this.isFull;
  }

  async #readPage(Limit, signal) {
    const { operation, input } = this.call;
    const start = performance.now();
    const answer = await this.client.call(
      operation,
      { ...input, ...this.#position, Limit, ReturnConsumedCapacity: "TOTAL" },
      signal,
    );
    this.seconds += (performance.now() - start) / 1000;
    for (const item of answer.Items ?? []) {
      this.items.push(item);
      this.#bytes += itemSize(item);
    }
    if (answer.ScannedCount !== undefined) this.scanned = (this.scanned ?? 0) + answer.ScannedCount;
    this.units += answer.ConsumedCapacity?.CapacityUnits ?? 0;
    const [member, next] =
      operation === "ExecuteStatement"
        ? ["NextToken", answer.NextToken]
        : ["ExclusiveStartKey", answer.LastEvaluatedKey];
    this.#position = { [member]: next };
    this.isComplete = !next;
  }
}

/** The pages of a Scan or Query, which are not kept. */
export async function* pages(client, { operation, input }, signal) {
  let ExclusiveStartKey;
  do {
    const answer = await client.callPatiently(operation, { ...input, ExclusiveStartKey }, signal);
    yield answer;
    ExclusiveStartKey = answer.LastEvaluatedKey;
  } while (ExclusiveStartKey);
}
