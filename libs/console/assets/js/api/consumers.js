// @ts-check
// Fetches the reports of triggers and migrations from their state table.

import { ENTRIES } from "../core/consumers.js";
import { pages } from "./reading.js";

/** The table also has the checkpoints, and an address can name any table. */
export const SCAN_PAGES_MAX = 10;

/**
 * @param {import("./client.js").Client} client
 * @param {string} TableName
 * @param {AbortSignal} signal
 */
export async function scanReports(client, TableName, signal) {
  const values = ENTRIES.map((entry) => [`:${entry}`, { S: entry }]);
  const input = {
    TableName,
    FilterExpression: `#entry IN (${values.map(([name]) => name).join(", ")})`,
    ExpressionAttributeNames: { "#entry": "entry" },
    ExpressionAttributeValues: Object.fromEntries(values),
  };
  const items = [];
  let pageCount = 0;
  for await (const { Items, LastEvaluatedKey } of pages(client, { operation: "Scan", input }, signal)) {
    items.push(...Items);
    if (LastEvaluatedKey && (pageCount += 1) === SCAN_PAGES_MAX) return { items, isComplete: false };
  }
  return { items, isComplete: true };
}

/**
 * Needs only GetItem on the consumer's own partition key.
 * @param {import("./client.js").Client} client
 * @param {string} TableName
 * @param {string} consumer
 * @param {AbortSignal} signal
 */
export async function getReports(client, TableName, consumer, signal) {
  const get = (entry) =>
    client.call("GetItem", { TableName, Key: { consumer: { S: consumer }, entry: { S: entry } } }, signal);
  const answers = await Promise.all(ENTRIES.map(get));
  return { items: answers.flatMap(({ Item }) => Item ?? []), isComplete: true };
}
