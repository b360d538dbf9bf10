// A table's settings in one shape, for forms, calls and manifests alike.

import { FieldError } from "./field-error.js";
import { quoted } from "./format.js";
import { checkScaling } from "./scaling.js";

export const STREAM_VIEWS = ["NEW_AND_OLD_IMAGES", "NEW_IMAGE", "OLD_IMAGE", "KEYS_ONLY"];

/** The most attributes in the partition key of a global index, and in its sort key. */
export const KEY_ATTRIBUTES_MAX = 4;
/** How Stator describes the managed key. */
const MANAGED_KEY = /:key\/00000000-0000-4000-8000-000000000000$|alias\/aws\/dynamodb$/;
/** The warm throughput of a new on-demand table. */
const USUAL_WARM = { read: 12000, write: 4000 };

export const emptyKey = () => ({ name: "", type: "S" });

/** `read`, `write` and `scaling` count for provisioned tables. The maxima count on demand, where null means no limit. */
const defaultCapacity = () => ({
  read: 5,
  write: 5,
  scaling: { read: null, write: null },
  readMax: null,
  writeMax: null,
});

export const emptyTable = () => ({
  name: "",
  partitionKey: emptyKey(),
  sortKey: null,
  billingMode: "PAY_PER_REQUEST",
  capacity: defaultCapacity(),
  indexes: [],
  streamView: "",
  ttlAttribute: "",
  recoveryDays: null,
  isProtected: false,
  tableClass: "STANDARD",
  encryption: "master",
  ownKey: "",
  tags: [],
  vectorIndexes: [],
});

/** A global one: it can be added and removed later, and puts no limit on the size of a partition. */
export const emptyIndex = () => ({
  kind: "global",
  name: "",
  partitionKey: emptyKey(),
  sortKey: null,
  projection: "ALL",
  included: [],
  capacity: defaultCapacity(),
});

/** Of a table or an index. Only a global index can have `morePartitionKeys`. */
export const partitionKeysOf = ({ partitionKey, morePartitionKeys = [] }) => [partitionKey, ...morePartitionKeys];

/** Of a table or an index. Only a global index can have `moreSortKeys`. */
export const sortKeysOf = ({ sortKey, moreSortKeys = [] }) => [...(sortKey ? [sortKey] : []), ...moreSortKeys];

export const keysOf = (part) => [...partitionKeysOf(part), ...sortKeysOf(part)];

export const indexKeysOf = (table) => table.indexes.flatMap(keysOf);

export const globalIndexes = (table) => table.indexes.filter(({ kind }) => kind === "global");

export const isProvisioned = (table) => table.billingMode === "PROVISIONED";

/** From the answers of DescribeTable, DescribeTimeToLive, DescribeContinuousBackups and ListTagsOfResource. */
export function tableFromDescription(description, { timeToLive, recovery, tags = [] } = {}) {
  const types = new Map(description.AttributeDefinitions.map((found) => [found.AttributeName, found.AttributeType]));
  const typed = ({ AttributeName }) => ({ name: AttributeName, type: types.get(AttributeName) });
  const common = ({ KeySchema, ProvisionedThroughput, OnDemandThroughput, WarmThroughput }) => {
    const keys = (role) => KeySchema.filter(({ KeyType }) => KeyType === role).map(typed);
    const [partitionKey, ...morePartitionKeys] = keys("HASH");
    const [sortKey = null, ...moreSortKeys] = keys("RANGE");
    const limit = (units) => (units > 0 ? units : null);
    const capacity = {
      read: ProvisionedThroughput?.ReadCapacityUnits || defaultCapacity().read,
      write: ProvisionedThroughput?.WriteCapacityUnits || defaultCapacity().write,
      scaling: defaultCapacity().scaling,
      readMax: limit(OnDemandThroughput?.MaxReadRequestUnits),
      writeMax: limit(OnDemandThroughput?.MaxWriteRequestUnits),
    };
    const warm = raisedWarmThroughput(WarmThroughput, ProvisionedThroughput);
    return { partitionKey, morePartitionKeys, sortKey, moreSortKeys, capacity, warm };
  };
  const indexes = (kind, found = []) =>
    found.map((index) => ({
      kind,
      name: index.IndexName,
      ...common(index),
      projection: index.Projection.ProjectionType,
      included: index.Projection.NonKeyAttributes ?? [],
    }));
  return {
    name: description.TableName,
    ...common(description),
    billingMode: description.BillingModeSummary?.BillingMode ?? "PROVISIONED",
    indexes: [
      ...indexes("global", description.GlobalSecondaryIndexes),
      ...indexes("local", description.LocalSecondaryIndexes),
    ],
    vectorIndexes: (description.VectorIndexes ?? []).map((index) => ({
      name: index.IndexName,
      attribute: index.VectorAttribute.AttributeName,
      dimensions: index.Dimensions,
      distance: index.DistanceFunction,
      searchKeys: (index.SearchSchema ?? []).map((key) => ({ ...typed(key), role: key.SearchSchemaElementType })),
      projection: index.Projection.ProjectionType,
      included: index.Projection.NonKeyAttributes ?? [],
    })),
    streamView: description.StreamSpecification?.StreamEnabled ? description.StreamSpecification.StreamViewType : "",
    ttlAttribute: timeToLive?.TimeToLiveStatus?.startsWith("ENABL") ? timeToLive.AttributeName : "",
    recoveryDays: recovery?.PointInTimeRecoveryStatus === "ENABLED" ? (recovery.RecoveryPeriodInDays ?? 35) : null,
    isProtected: description.DeletionProtectionEnabled ?? false,
    tableClass: description.TableClassSummary?.TableClass ?? "STANDARD",
    ...encryptionOf(description.SSEDescription),
    tags: tags.map(({ Key, Value }) => ({ key: Key, value: Value })),
  };
}

function encryptionOf(described) {
  if (!described) return { encryption: "master", ownKey: "" };
  const arn = described.KMSMasterKeyArn ?? "";
  return arn === "" || MANAGED_KEY.test(arn) ? { encryption: "managed", ownKey: "" } : { encryption: "own", ownKey: arn };
}

/** Null unless it is above what a new table with these units has anyway. */
function raisedWarmThroughput(described, provisioned) {
  const warm = { read: described?.ReadUnitsPerSecond, write: described?.WriteUnitsPerSecond };
  const isRaised =
    warm.read > Math.max(USUAL_WARM.read, provisioned?.ReadCapacityUnits ?? 0) ||
    warm.write > Math.max(USUAL_WARM.write, provisioned?.WriteCapacityUnits ?? 0);
  return isRaised ? warm : null;
}

export function checkName(model, what) {
  const { name } = model;
  if (name === "") throw new FieldError(model, "name", `The ${what} needs a name.`);
  if (!/^[\w.-]{3,255}$/.test(name)) {
    throw new FieldError(
      model,
      "name",
      `The name of the ${what} must have 3 to 255 of the characters a-z, A-Z, 0-9, _, - and the dot.`,
    );
  }
}

export function checkedRegion(model) {
  const region = model.region.trim();
  if (/^[a-z0-9][a-z0-9-]{0,62}$/.test(region)) return region;
  throw new FieldError(model, "region", "A Region has lowercase letters, digits and dashes, such as eu-west-1.");
}

/** Throws the first mistake that can be seen without asking the server. */
export function checkTable(table) {
  checkName(table, "table");
  const types = new Map();
  for (const part of [table, ...table.indexes]) {
    const what = part === table ? "table" : "index";
    if (part.partitionKey.name === "") throw new FieldError(part, "partitionKey", `The ${what} needs a partition key.`);
    if (part.kind === "local" && !table.sortKey)
      throw new FieldError(table, "sortKey", "A local index needs a table with a sort key.");
    if (part.kind === "local" && !part.sortKey)
      throw new FieldError(part, "sortKey", "A local index needs a sort key.");
    checkName(part, what);
    if (part.sortKey?.name === part.partitionKey.name)
      throw new FieldError(part, "sortKey", `The two keys of the ${what} must be different attributes.`);
    checkMoreKeys(part);
    if (part.projection === "INCLUDE" && part.included.length === 0) {
      throw new FieldError(part, "included", `Name the attributes that the index ${quoted(part.name)} includes.`);
    }
    for (const { name, type } of keysOf(part)) {
      if ((types.get(name) ?? type) !== type)
        throw new FieldError(
          part,
          name === part.partitionKey.name ? "partitionKey" : "sortKey",
          `The attribute ${quoted(name)} must have the same type in all keys.`,
        );
      types.set(name, type);
    }
    if (part.kind !== "local") checkCapacity(table, part.capacity);
  }
  checkUnique(table.indexes, "name", "indexes");
  if (table.encryption === "own" && table.ownKey.trim() === "")
    throw new FieldError(table, "ownKey", "Name your key in the key service.");
  const keyless = table.tags.find(({ key }) => key === "");
  if (keyless) throw new FieldError(keyless, "key", "A tag needs a key.");
  checkUnique(table.tags, "key", "tags");
  if (table.recoveryDays !== null && !(isCount(table.recoveryDays) && table.recoveryDays <= 35)) {
    throw new FieldError(table, "recoveryDays", "The recovery window must be 1 to 35 days.");
  }
}

function checkMoreKeys(part) {
  const { morePartitionKeys = [], moreSortKeys = [] } = part;
  if (moreSortKeys.length > 0 && !part.sortKey) throw new FieldError(part, "sortKey", "The sort key needs a name.");
  for (const key of [...morePartitionKeys, ...moreSortKeys]) {
    if (key.name === "") throw new FieldError(key, "name", "The key attribute needs a name.");
    if (keysOf(part).some((other) => other !== key && other.name === key.name))
      throw new FieldError(key, "name", `The keys of the index have ${quoted(key.name)} twice.`);
  }
}

const isCount = (number) => Number.isSafeInteger(number) && number >= 1;

function checkCapacity(table, capacity) {
  const invalid = isProvisioned(table)
    ? ["read", "write"].find((member) => !isCount(capacity[member]))
    : ["readMax", "writeMax"].find((member) => !isCount(capacity[member] ?? 1));
  if (invalid) throw new FieldError(capacity, invalid, "Capacity units must be positive integers.");
  if (isProvisioned(table)) Object.values(capacity.scaling).filter(Boolean).forEach(checkScaling);
}

function checkUnique(parts, member, what) {
  const twice = parts.find((part) => parts.find((other) => other[member] === part[member]) !== part);
  if (twice) throw new FieldError(twice, member, `Two ${what} have the ${member} ${quoted(twice[member])}.`);
}
