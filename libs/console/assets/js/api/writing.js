// Writes of many items. The signal stops them between requests, so that the count of what was written stays true.

import { backOff } from "./client.js";

const BATCH_ITEMS = 25;
/** Browsers open six connections to a host, and the rest of the page needs some. */
const PARALLEL_CALLS = 4;
const IDLE_ATTEMPTS_MAX = 12;

/**
 * Sends BatchWriteItem's `requests`. `onWritten` gets each number of written items, and `onRefused` the position and the
 * error of each request that the server finds invalid.
 */
export async function writeBatches(client, tableName, requests, { signal, onWritten, onRefused }) {
  const write = async (start, end) => {
    try {
      await writeBatch(client, tableName, requests.slice(start, end), signal, onWritten);
    } catch (error) {
      if (error.code !== "ValidationException" || !onRefused) throw error;
      if (end - start === 1) return onRefused(start, error);
      // One bad item refuses its whole batch.
      for (let position = start; position < end; position += 1) await write(position, position + 1);
    }
  };
  const starts = Array.from({ length: Math.ceil(requests.length / BATCH_ITEMS) }, (_, batch) => batch * BATCH_ITEMS);
  await inParallel(starts, (start) => write(start, Math.min(start + BATCH_ITEMS, requests.length)), signal);
}

async function writeBatch(client, tableName, requests, signal, onWritten) {
  let waiting = requests;
  for (let idle = 0; idle < IDLE_ATTEMPTS_MAX; idle += 1) {
    const answer = await client.callPatiently("BatchWriteItem", { RequestItems: { [tableName]: waiting } }, signal);
    const left = Object.values(answer.UnprocessedItems ?? {}).flat();
    onWritten(waiting.length - left.length);
    if (left.length === 0) return;
    if (left.length < waiting.length) idle = 0;
    waiting = left;
    await backOff(idle, signal);
  }
  throw new Error("The table keeps throttling writes. Its capacity may be too low.");
}

/** After an error it starts nothing new, waits for the work that has begun, and throws. */
export async function inParallel(inputs, work, signal) {
  let next = 0;
  const errors = [];
  const worker = async () => {
    while (next < inputs.length && errors.length === 0) {
      try {
        signal?.throwIfAborted();
        await work(inputs[next++]);
      } catch (error) {
        errors.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_CALLS }, worker));
  if (errors.length > 0) throw errors[0];
}
