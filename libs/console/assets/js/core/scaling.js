// @ts-check
// Auto scaling of a table and its global indexes, and Application Auto Scaling's calls for it.

import { FieldError } from "./field-error.js";

/**
 * @typedef {object} Scaling Of the reads or the writes of a table or an index.
 * @property {number} min
 * @property {number} max
 * @property {number | null} percent Null without a policy, as for a target that only scheduled actions change.
 * @property {{name: string, configuration: object}} [policy] As the server has it.
 * @typedef {{read: Scaling | null, write: Scaling | null}} Directions
 * @typedef {{name: string, kind?: string, capacity: {scaling: Directions}}} Part
 * @typedef {Part & {billingMode: string, indexes: Part[]}} Table
 * @typedef {{ResourceId: string, ScalableDimension: string}} Dimension
 * @typedef {{operation: string, input: object}} Call
 */

export const DIRECTIONS = /** @type {const} */ (["read", "write"]);

const ServiceNamespace = "dynamodb";

/** @param {string} operation */
export const isScalingOperation = (operation) => /Scalable|ScalingPolic/.test(operation);

/**
 * The name of the table that must be active before a call.
 * @param {{TableName?: string, ResourceId?: string}} input
 */
export const changedTable = ({ TableName, ResourceId }) => TableName ?? ResourceId?.split("/")[1];

/**
 * @param {number | null} units The present capacity.
 * @returns {Scaling}
 */
export function defaultScaling(units) {
  const min = units || 5;
  return { min, max: min * 10, percent: 70 };
}

/** @param {Table} table */
function dimensions(table) {
  const parts = [table, ...table.indexes.filter(({ kind }) => kind === "global")];
  return parts.flatMap((part) =>
    DIRECTIONS.map((direction) => {
      const word = direction === "read" ? "Read" : "Write";
      const id = {
        ServiceNamespace,
        ResourceId: part === table ? `table/${table.name}` : `table/${table.name}/index/${part.name}`,
        ScalableDimension: `dynamodb:${part === table ? "table" : "index"}:${word}CapacityUnits`,
      };
      const { scaling } = part.capacity;
      return { id, part, direction, metric: `DynamoDB${word}CapacityUtilization`, scaling: scaling[direction] };
    }),
  );
}

/** @param {Dimension} id */
const isOf = (id) => (/** @type {Dimension} */ other) =>
  id.ResourceId === other.ResourceId && id.ScalableDimension === other.ScalableDimension;

/** @param {Table} table */
export const resourceIds = (table) => [...new Set(dimensions(table).map(({ id }) => id.ResourceId))];

/**
 * Puts the answers of DescribeScalableTargets and DescribeScalingPolicies into the table.
 * @param {Table} table
 * @param {(Dimension & {MinCapacity: number, MaxCapacity: number})[]} targets
 * @param {(Dimension & {PolicyName: string, TargetTrackingScalingPolicyConfiguration?: {TargetValue: number}})[]} policies
 */
export function addScaling(table, targets, policies) {
  for (const { id, part, direction } of dimensions(table)) {
    const target = targets.find(isOf(id));
    if (!target) continue;
    const policy = policies.filter(isOf(id)).find((found) => found.TargetTrackingScalingPolicyConfiguration);
    const configuration = policy?.TargetTrackingScalingPolicyConfiguration;
    part.capacity.scaling[direction] = {
      min: target.MinCapacity,
      max: target.MaxCapacity,
      percent: configuration?.TargetValue ?? null,
      policy: configuration && { name: policy.PolicyName, configuration },
    };
  }
}

/**
 * The `first` calls precede the changes of the table itself, and the `last` ones follow them: a target needs provisioned
 * capacity.
 * @param {Table | undefined} before Undefined for a new table.
 * @param {Table} after
 * @returns {{first: Call[], last: Call[]}}
 */
export function scalingCalls(before, after) {
  const isProvisioned = after.billingMode === "PROVISIONED";
  if (!isProvisioned && before?.billingMode !== "PROVISIONED") return { first: [], last: [] };
  const old = before ? dimensions(before).filter(({ scaling }) => scaling) : [];
  const wanted = isProvisioned ? dimensions(after).filter(({ scaling }) => scaling) : [];
  const first = old
    .filter(({ id }) => !wanted.some((other) => isOf(id)(other.id)))
    .map(({ id }) => ({ operation: "DeregisterScalableTarget", input: id }));
  const last = wanted.flatMap(({ id, metric, scaling }) => {
    const was = old.find((other) => isOf(id)(other.id))?.scaling ?? undefined;
    return scaling ? targetCalls(id, metric, was, scaling) : [];
  });
  return { first, last };
}

/**
 * A policy keeps its name and what the form does not show, such as its cooldowns.
 * @param {Dimension} id
 * @param {string} metric
 * @param {Scaling | undefined} was
 * @param {Scaling} scaling
 */
function targetCalls(id, metric, was, { min, max, percent, policy }) {
  /** @type {Call[]} */
  const calls = [];
  if (min !== was?.min || max !== was.max)
    calls.push({ operation: "RegisterScalableTarget", input: { ...id, MinCapacity: min, MaxCapacity: max } });
  if (percent === (was?.percent ?? null)) return calls;
  const named = { ...id, PolicyName: was?.policy?.name ?? metric };
  if (percent === null) return [...calls, { operation: "DeleteScalingPolicy", input: named }];
  const TargetTrackingScalingPolicyConfiguration = {
    PredefinedMetricSpecification: { PredefinedMetricType: metric },
    ...(was?.policy ?? policy)?.configuration,
    TargetValue: percent,
  };
  const input = { ...named, PolicyType: "TargetTrackingScaling", TargetTrackingScalingPolicyConfiguration };
  return [...calls, { operation: "PutScalingPolicy", input }];
}

/** @param {Scaling} scaling */
export function checkScaling(scaling) {
  const { min, max, percent, policy } = scaling;
  if (!(Number.isSafeInteger(min) && min >= 1))
    throw new FieldError(scaling, "min", "The minimum must be a positive integer.");
  if (!(Number.isSafeInteger(max) && max >= min))
    throw new FieldError(scaling, "max", "The maximum must be an integer, and at least the minimum.");
  const isKept = percent === /** @type {{TargetValue?: number}} */ (policy?.configuration)?.TargetValue;
  if (percent !== null && !isKept && !(percent >= 20 && percent <= 90))
    throw new FieldError(scaling, "percent", "The target must be 20 to 90 percent.");
}
