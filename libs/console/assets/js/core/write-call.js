// The calls that save items. Each has a condition, so that it does not undo what somebody else wrote meanwhile.

import { Placeholders } from "./placeholders.js";
import { keysOf } from "./table.js";
import { attribute, columnsOf, identity, keyIdentity, keyOf } from "./values.js";

/** An expression has 4 KB. So many comparisons fit in. */
const COMPARISONS_MAX = 100;

/** The attributes that differ, each as `{name, before, after}`. */
export const differences = (before, after) =>
  columnsOf([before, after], [])
    .map((name) => ({ name, before: attribute(before, name), after: attribute(after, name) }))
    .filter((change) => identity(change.before) !== identity(change.after));

/** Fails if the table has an item with this key. */
export function createCall(table, item) {
  const placeholders = new Placeholders();
  const ConditionExpression = `attribute_not_exists(${placeholders.name(table.partitionKey.name)})`;
  return {
    operation: "PutItem",
    input: { TableName: table.name, Item: item, ConditionExpression, ...placeholders.members() },
  };
}

/** Writes only the attributes that differ, and fails if one of these has changed. Undefined if none differs. */
export function saveCall(table, before, after) {
  const keys = keysOf(table);
  if (keyIdentity(before, keys) !== keyIdentity(after, keys)) return moveCall(table, before, after);
  const changes = differences(before, after);
  if (changes.length === 0) return undefined;
  if (changes.length > COMPARISONS_MAX) {
    throw new Error(
      `One save can change ${COMPARISONS_MAX} attributes at most, and this one changes ${changes.length}.`,
    );
  }
  return updateCall(table, before, changes, changes);
}

/** Sets an attribute, or without a value removes it, whatever it was. Fails if the item is gone. */
export const setCall = (table, item, name, value) => updateCall(table, item, [{ name, after: value }], []);

function updateCall(table, item, changes, expected) {
  const placeholders = new Placeholders();
  const set = changes
    .filter(({ after }) => after)
    .map(({ name, after }) => `${placeholders.name(name)} = ${placeholders.value(after)}`);
  const removed = changes.filter(({ after }) => !after).map(({ name }) => placeholders.name(name));
  const clauses = [set.length > 0 && `SET ${set.join(", ")}`, removed.length > 0 && `REMOVE ${removed.join(", ")}`];
  const input = {
    TableName: table.name,
    Key: keyOf(item, keysOf(table)),
    UpdateExpression: clauses.filter(Boolean).join(" "),
    ConditionExpression: unchanged(table, expected, placeholders),
  };
  return { operation: "UpdateItem", input: { ...input, ...placeholders.members() } };
}

/** A key cannot change, so one transaction creates the new item and deletes the old one. */
function moveCall(table, before, after) {
  const placeholders = new Placeholders();
  const ConditionExpression = unchanged(table, differences(before, {}).slice(0, COMPARISONS_MAX), placeholders);
  const Delete = {
    TableName: table.name,
    Key: keyOf(before, keysOf(table)),
    ConditionExpression,
    ...placeholders.members(),
  };
  return {
    operation: "TransactWriteItems",
    input: { TransactItems: [{ Put: createCall(table, after).input }, { Delete }] },
  };
}

function unchanged(table, expected, placeholders) {
  const conditions = expected.map(({ name, before }) =>
    before
      ? `${placeholders.name(name)} = ${placeholders.value(before)}`
      : `attribute_not_exists(${placeholders.name(name)})`,
  );
  return [`attribute_exists(${placeholders.name(table.partitionKey.name)})`, ...conditions].join(" AND ");
}
