// Calls about tables that take more than one request.

import { isRefused } from "../core/access.js";
import { addScaling, changedTable, resourceIds } from "../core/scaling.js";
import { tableFromDescription } from "../core/table.js";
import { sleep } from "./client.js";

const ACTIVE_WAIT_MS = 5 * 60_000;
const DESCRIPTION_AGE_MAX_MS = 60_000;

/** All pages of a list. The answer names the next page in `next`, and the request in `start`. */
export async function listAll(client, operation, input, { list, start, next }, signal) {
  const all = [];
  let position;
  do {
    const answer = await client.call(operation, { ...input, [start]: position }, signal);
    all.push(...(answer[list] ?? []));
    position = answer[next];
  } while (position);
  return all;
}

export const listTables = (client, signal) =>
  listAll(
    client,
    "ListTables",
    {},
    { list: "TableNames", start: "ExclusiveStartTableName", next: "LastEvaluatedTableName" },
    signal,
  );

export const listBackups = (client, TableName, signal) =>
  listAll(
    client,
    "ListBackups",
    { TableName, BackupType: "ALL" },
    { list: "BackupSummaries", start: "ExclusiveStartBackupArn", next: "LastEvaluatedBackupArn" },
    signal,
  );

/** Returns DescribeTable's `description`, and the `table` without TTL, recovery, tags and auto scaling. */
export async function describeTable(client, TableName, signal) {
  const { Table } = await client.call("DescribeTable", { TableName }, signal);
  return { description: Table, table: tableFromDescription(Table) };
}

/** A function from a name to the table, or to undefined if it cannot be described. */
export function tableCache({ client, signal }) {
  const known = new Map();
  return (name) => {
    if (!(known.get(name)?.until > Date.now())) {
      const table = describeTable(client, name, signal).then(
        (found) => found.table,
        (error) => {
          if (isRefused(error)) known.get(name).until = Infinity;
        },
      );
      known.set(name, { table, until: Date.now() + DESCRIPTION_AGE_MAX_MS });
    }
    return known.get(name).table;
  };
}

async function readScaling(client, table, signal) {
  const list = (operation, input, member) => {
    const paging = { list: member, start: "NextToken", next: "NextToken" };
    return listAll(client, operation, { ServiceNamespace: "dynamodb", ...input }, paging, signal);
  };
  const targets = await list("DescribeScalableTargets", { ResourceIds: resourceIds(table) }, "ScalableTargets");
  const scaled = [...new Set(targets.map(({ ResourceId }) => ResourceId))];
  const policies = scaled.map((ResourceId) => list("DescribeScalingPolicies", { ResourceId }, "ScalingPolicies"));
  return { targets, policies: (await Promise.all(policies)).flat() };
}

/**
 * With TTL, recovery, tags and auto scaling. A key may be allowed only some of these: `unknown` has the error for each of
 * the others.
 */
export async function describeFully(client, TableName, signal) {
  const { description, table: plain } = await describeTable(client, TableName, signal);
  const unknown = {};
  const optional = (part, promise) =>
    promise.catch((error) => {
      signal?.throwIfAborted();
      unknown[part] = error;
    });
  const tagPages = { list: "Tags", start: "NextToken", next: "NextToken" };
  const [expiry, backups, tags, scaling] = await Promise.all([
    optional("timeToLive", client.call("DescribeTimeToLive", { TableName }, signal)),
    optional("recovery", client.call("DescribeContinuousBackups", { TableName }, signal)),
    optional("tags", listAll(client, "ListTagsOfResource", { ResourceArn: description.TableArn }, tagPages, signal)),
    optional("scaling", readScaling(client, plain, signal)),
  ]);
  const recovery = backups?.ContinuousBackupsDescription.PointInTimeRecoveryDescription;
  const table = tableFromDescription(description, { timeToLive: expiry?.TimeToLiveDescription, recovery, tags });
  if (scaling) addScaling(table, scaling.targets, scaling.policies);
  else table.scalingProblem = unknown.scaling.message;
  return { description, table, recovery, unknown };
}

export const isChanging = ({ TableStatus, GlobalSecondaryIndexes = [], VectorIndexes = [] }) =>
  [TableStatus, ...[...GlobalSecondaryIndexes, ...VectorIndexes].map(({ IndexStatus }) => IndexStatus)].some((status) =>
    status?.endsWith("ING"),
  );

/** One after another. An error names the calls that were made before it, also in its member `done`. */
export async function runCalls(client, calls, signal) {
  const done = [];
  try {
    for (const { operation, input } of calls) {
      if (done.length > 0 && changedTable(input)) await waitUntilActive(client, changedTable(input), signal);
      await client.call(operation, input);
      done.push(operation);
    }
  } catch (error) {
    if (done.length === 0 || signal?.aborted) throw error;
    error.message = `${done.join(" and ")} succeeded, then ${calls[done.length].operation} failed: ${error.message}`;
    throw Object.assign(error, { done });
  }
}

async function waitUntilActive(client, name, signal) {
  const deadline = performance.now() + ACTIVE_WAIT_MS;
  while ((await describeTable(client, name, signal)).description.TableStatus !== "ACTIVE") {
    if (performance.now() > deadline) throw new Error("The table has not become active in five minutes.");
    await sleep(500, signal);
  }
}
