// Attribute values as the API spells them, such as `{N: "1"}`, and items of them.

import { base64Size, isBase64, utf8Length } from "./bytes.js";
import { compareNumbers, numberIdentity, numberProblem, numberSize } from "./decimal.js";
import { quoted } from "./format.js";
import { isObject } from "./json.js";

export const ITEM_BYTES_MAX = 400 * 1024;

export const TYPE_NAMES = {
  S: "String",
  N: "Number",
  B: "Binary",
  BOOL: "Boolean",
  NULL: "Null",
  M: "Map",
  L: "List",
  SS: "String set",
  NS: "Number set",
  BS: "Binary set",
};

export const typeOf = (value) => Object.keys(value)[0];

export const isSet = (type) => ["SS", "NS", "BS"].includes(type);

/** Unlike `item[name]`, it finds nothing in an item that lacks an attribute called `constructor`. */
export const attribute = (item, name) => (item && Object.hasOwn(item, name) ? item[name] : undefined);

export const mapValues = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value, name)]));

export const keyOf = (item, keys) => Object.fromEntries(keys.map(({ name }) => [name, attribute(item, name)]));

/** The names of all attributes: the keys first, then the others by name. */
export function columnsOf(items, keys) {
  const names = new Set(items.flatMap(Object.keys));
  const first = [...new Set(keys.map(({ name }) => name))].filter((name) => names.delete(name));
  return [...first, ...[...names].sort()];
}

/** Whether the JSON has the outer shape of a value. */
export const looksTyped = (json) =>
  isObject(json) && Object.keys(json).length === 1 && Object.hasOwn(TYPE_NAMES, typeOf(json));

/** Throws what DynamoDB would refuse about a value. `path` names it in the message. */
export function checkValue(value, path) {
  const refuse = (problem) => {
    throw new Error(`${path}: ${problem}.`);
  };
  if (!looksTyped(value)) refuse('a value needs its type, as in {"S": "text"} or {"N": "1"}');
  const [[type, content]] = Object.entries(value);
  if (type === "M") {
    if (!isObject(content)) refuse("M takes an object");
    Object.entries(content).forEach(([name, member]) => checkValue(member, `${path}.${name}`));
  } else if (type === "L" || isSet(type)) {
    if (!Array.isArray(content)) refuse(`${type} takes a list`);
    const members = type === "L" ? content : setMembers(value);
    members.forEach((member, position) => checkValue(member, `${path}[${position}]`));
    if (type === "L") return;
    if (members.length === 0) refuse("a set cannot be empty");
    if (new Set(members.map(identity)).size < members.length) refuse("a set cannot have a value twice");
  } else if (type === "BOOL" || type === "NULL") {
    if (content !== true && (type === "NULL" || content !== false))
      refuse(type === "NULL" ? "NULL takes true" : "BOOL takes true or false");
  } else {
    if (typeof content !== "string") refuse(`${type} takes a string in quotes`);
    if (type === "N" && numberProblem(content)) refuse(`${quoted(content)} ${numberProblem(content)}`);
    if (type === "B" && !isBase64(content)) refuse(`${quoted(content)} is not base64`);
  }
}

/** Throws what DynamoDB would refuse about an item of a table with these keys. Returns the item. */
export function checkItem(item, keys, indexKeys = []) {
  for (const [name, value] of Object.entries(item)) {
    if (name === "") throw new Error("An attribute has no name.");
    checkValue(value, name);
  }
  for (const key of [...keys, ...indexKeys]) {
    const value = attribute(item, key.name);
    if (!value && !keys.includes(key)) continue;
    if (!value) throw new Error(`The key ${quoted(key.name)} is missing.`);
    if (typeOf(value) !== key.type) {
      throw new Error(
        `The key ${quoted(key.name)} must be a ${TYPE_NAMES[key.type]}, not a ${TYPE_NAMES[typeOf(value)]}.`,
      );
    }
    if (value[key.type] === "") throw new Error(`The key ${quoted(key.name)} is empty.`);
  }
  if (itemSize(item) > ITEM_BYTES_MAX) throw new Error("The item is larger than 400 KiB.");
  return item;
}

/** The same text for values that DynamoDB takes as equal. */
export function identity(value) {
  if (!value) return "";
  const [[type, content]] = Object.entries(value);
  if (type === "N") return `N${numberIdentity(content)}`;
  if (type === "L") return `L[${content.map(identity)}]`;
  if (isSet(type)) return `${type}[${setMembers(value).map(identity).sort()}]`;
  if (type !== "M") return type + JSON.stringify(content);
  return `M{${Object.keys(content)
    .sort()
    .map((name) => JSON.stringify(name) + identity(content[name]))}}`;
}

export const keyIdentity = (item, keys) => keys.map(({ name }) => identity(attribute(item, name))).join();

export const itemSize = (item) =>
  Object.entries(item).reduce((sum, [name, value]) => sum + utf8Length(name) + valueSize(value), 0);

/** Orders by type, then by value. */
export function compareValues(left, right) {
  const order = (a, b) => Number(a > b) - Number(a < b);
  const type = typeOf(left);
  if (type !== typeOf(right)) return order(type, typeOf(right));
  if (type === "N") return compareNumbers(left.N, right.N);
  if (type === "B") return order(atob(left.B), atob(right.B));
  return type === "S" ? order(left.S, right.S) : order(identity(left), identity(right));
}

export function setMembers(value) {
  const [[type, content]] = Object.entries(value);
  return content.map((member) => ({ [type[0]]: member }));
}

function valueSize(value) {
  const [[type, content]] = Object.entries(value);
  const sum = (values) => values.reduce((total, member) => total + valueSize(member), 0);
  if (type === "S") return utf8Length(content);
  if (type === "N") return numberSize(content);
  if (type === "B") return base64Size(content);
  if (type === "L") return 3 + content.length + sum(content);
  if (type === "M") return 3 + Object.keys(content).length + itemSize(content);
  return isSet(type) ? sum(setMembers(value)) : 1;
}
