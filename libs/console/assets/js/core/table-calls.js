// The calls that create a table, and those that turn one state of it into another.

import { scalingCalls } from "./scaling.js";
import { globalIndexes, indexKeysOf, isProvisioned, keysOf, partitionKeysOf, sortKeysOf } from "./table.js";

const same = (left, right) => JSON.stringify(left) === JSON.stringify(right);

export function createTableInput(table) {
  const indexes = (kind) =>
    table.indexes.filter((index) => index.kind === kind).map((index) => indexInput(table, index));
  const listed = (name, list) => list.length > 0 && { [name]: list };
  return {
    TableName: table.name,
    AttributeDefinitions: attributeDefinitions(table),
    KeySchema: keySchema(table),
    BillingMode: table.billingMode,
    ...throughput(table, table.capacity),
    ...warmThroughput(table),
    ...listed("GlobalSecondaryIndexes", indexes("global")),
    ...listed("LocalSecondaryIndexes", indexes("local")),
    ...listed("VectorIndexes", table.vectorIndexes.map(vectorInput)),
    ...(table.encryption !== "master" && { SSESpecification: encryptionInput(table) }),
    ...(table.streamView && { StreamSpecification: { StreamEnabled: true, StreamViewType: table.streamView } }),
    ...(table.isProtected && { DeletionProtectionEnabled: true }),
    ...(table.tableClass !== "STANDARD" && { TableClass: table.tableClass }),
    ...listed("Tags", table.tags.map(tagInput)),
  };
}

export const createCalls = (table) => [
  { operation: "CreateTable", input: createTableInput(table) },
  ...changeCalls({ ...table, ttlAttribute: "", recoveryDays: null }, table),
  ...scalingCalls(undefined, table).last,
];

/** DynamoDB takes one kind of change a call, and the table must be active before the next one. */
export function changeCalls(before, after, arn) {
  const calls = [];
  const call = (operation, input) => calls.push({ operation, input: { TableName: after.name, ...input } });
  const differs = (setting) => before[setting] !== after[setting];

  [...capacityUpdates(before, after), ...indexUpdates(before, after)].forEach((input) => call("UpdateTable", input));
  if (differs("streamView")) {
    if (before.streamView) call("UpdateTable", { StreamSpecification: { StreamEnabled: false } });
    if (after.streamView)
      call("UpdateTable", { StreamSpecification: { StreamEnabled: true, StreamViewType: after.streamView } });
  }
  if (differs("isProtected")) call("UpdateTable", { DeletionProtectionEnabled: after.isProtected });
  if (differs("tableClass")) call("UpdateTable", { TableClass: after.tableClass });
  if (!same(encryptionInput(before), encryptionInput(after)))
    call("UpdateTable", { SSESpecification: encryptionInput(after) });
  if (differs("ttlAttribute")) {
    const turn = (Enabled, AttributeName) =>
      call("UpdateTimeToLive", { TimeToLiveSpecification: { Enabled, AttributeName } });
    if (before.ttlAttribute) turn(false, before.ttlAttribute);
    if (after.ttlAttribute) turn(true, after.ttlAttribute);
  }
  if (differs("recoveryDays"))
    call("UpdateContinuousBackups", { PointInTimeRecoverySpecification: recoveryInput(after) });
  const { first, last } = scalingCalls(before, after);
  return [...first, ...calls, ...tagCalls(before, after, arn), ...last];
}

export const recoveryInput = ({ recoveryDays }) =>
  recoveryDays === null
    ? { PointInTimeRecoveryEnabled: false }
    : { PointInTimeRecoveryEnabled: true, RecoveryPeriodInDays: recoveryDays };

export const encryptionInput = ({ encryption, ownKey }) =>
  encryption === "master"
    ? { Enabled: false }
    : { Enabled: true, SSEType: "KMS", ...(encryption === "own" && { KMSMasterKeyId: ownKey.trim() }) };

function capacityUpdates(before, after) {
  const isNewMode = before.billingMode !== after.billingMode;
  const changed = (old, now) => {
    const wanted = throughput(after, now.capacity);
    if (!isNewMode && same(throughput(before, old.capacity), wanted)) return {};
    if (isProvisioned(after) || isNewMode) return wanted;
    // -1 removes a limit.
    const units = (limit) => now.capacity[limit] ?? (old.capacity[limit] === null ? undefined : -1);
    return { OnDemandThroughput: { MaxReadRequestUnits: units("readMax"), MaxWriteRequestUnits: units("writeMax") } };
  };
  const updates = globalIndexes(after).flatMap((index) => {
    const old = before.indexes.find(({ name }) => name === index.name);
    const change = old ? changed(old, index) : {};
    return same(change, {}) ? [] : [{ Update: { IndexName: index.name, ...change } }];
  });
  const input = {
    ...(isNewMode && { BillingMode: after.billingMode }),
    ...changed(before, after),
    ...(updates.length > 0 && { GlobalSecondaryIndexUpdates: updates }),
  };
  return same(input, {}) ? [] : [input];
}

function indexUpdates(before, after) {
  const onlyIn = (one, other) =>
    globalIndexes(one).filter(({ name }) => !other.indexes.some((index) => index.name === name));
  return [
    ...onlyIn(before, after).map(({ name }) => ({ GlobalSecondaryIndexUpdates: [{ Delete: { IndexName: name } }] })),
    ...onlyIn(after, before).map((index) => ({
      AttributeDefinitions: attributeDefinitions(after),
      GlobalSecondaryIndexUpdates: [{ Create: indexInput(after, index) }],
    })),
  ];
}

function tagCalls(before, after, ResourceArn) {
  const TagKeys = before.tags.map(({ key }) => key).filter((key) => !after.tags.some((tag) => tag.key === key));
  const Tags = after.tags.filter((tag) => !before.tags.some((old) => same(old, tag))).map(tagInput);
  return [
    TagKeys.length > 0 && { operation: "UntagResource", input: { ResourceArn, TagKeys } },
    Tags.length > 0 && { operation: "TagResource", input: { ResourceArn, Tags } },
  ].filter(Boolean);
}

const tagInput = ({ key, value }) => ({ Key: key, Value: value });

function keySchema(part) {
  const elements = (keys, KeyType) => keys.map(({ name }) => ({ AttributeName: name, KeyType }));
  return [...elements(partitionKeysOf(part), "HASH"), ...elements(sortKeysOf(part), "RANGE")];
}

function attributeDefinitions(table) {
  const keys = [...keysOf(table), ...indexKeysOf(table), ...table.vectorIndexes.flatMap((index) => index.searchKeys)];
  const types = new Map(keys.map(({ name, type }) => [name, type]));
  return [...types].map(([AttributeName, AttributeType]) => ({ AttributeName, AttributeType }));
}

const projectionInput = ({ projection, included }) => ({
  ProjectionType: projection,
  ...(projection === "INCLUDE" && { NonKeyAttributes: included }),
});

const indexInput = (table, index) => ({
  IndexName: index.name,
  KeySchema: keySchema(index),
  Projection: projectionInput(index),
  ...(index.kind === "global" && { ...throughput(table, index.capacity), ...warmThroughput(index) }),
});

function vectorInput(index) {
  const schema = index.searchKeys.map(({ name, role }) => ({ AttributeName: name, SearchSchemaElementType: role }));
  return {
    IndexName: index.name,
    VectorAttribute: { AttributeName: index.attribute },
    Dimensions: index.dimensions,
    DistanceFunction: index.distance,
    ...(schema.length > 0 && { SearchSchema: schema }),
    Projection: projectionInput(index),
  };
}

const warmThroughput = ({ warm }) =>
  warm && { WarmThroughput: { ReadUnitsPerSecond: warm.read, WriteUnitsPerSecond: warm.write } };

function throughput(table, { read, write, readMax, writeMax }) {
  if (isProvisioned(table)) return { ProvisionedThroughput: { ReadCapacityUnits: read, WriteCapacityUnits: write } };
  if (readMax === null && writeMax === null) return {};
  return {
    OnDemandThroughput: {
      ...(readMax !== null && { MaxReadRequestUnits: readMax }),
      ...(writeMax !== null && { MaxWriteRequestUnits: writeMax }),
    },
  };
}
