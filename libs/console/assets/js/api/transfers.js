// @ts-check
// Exports to buckets and imports from them.

import { listAll } from "./tables.js";
import { inParallel } from "./writing.js";

const KINDS = {
  Export: { list: "ExportSummaries", description: "ExportDescription" },
  Import: { list: "ImportSummaryList", description: "ImportTableDescription" },
};

/**
 * The returned function describes the newest `limit` jobs. It describes a finished job only once.
 * @param {import("./client.js").Client} client
 * @param {"Export" | "Import"} kind
 * @returns {(limit: number, signal: AbortSignal) => Promise<{jobs: object[], total: number}>}
 */
export function transferReader(client, kind) {
  const { list, description } = KINDS[kind];
  const known = new Map();
  // The last part of an ARN begins with the start time, padded with zeros.
  const idOf = (arn) => arn.split("/").at(-1);
  return async (limit, signal) => {
    const all = await listAll(client, `List${kind}s`, {}, { list, start: "NextToken", next: "NextToken" }, signal);
    const arns = all
      .map((summary) => summary[`${kind}Arn`])
      .sort((left, right) => idOf(right).localeCompare(idOf(left)))
      .slice(0, limit);
    const describe = async (arn) => {
      if (known.get(arn)?.EndTime) return;
      known.set(arn, (await client.call(`Describe${kind}`, { [`${kind}Arn`]: arn }, signal))[description]);
    };
    await inParallel(arns, describe, signal);
    return { jobs: arns.map((arn) => known.get(arn)), total: all.length };
  };
}
