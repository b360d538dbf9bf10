// From the form for Query and Scan to the call.

import { quoted } from "./format.js";
import { isObject } from "./json.js";
import { Placeholders } from "./placeholders.js";
import { fromText } from "./plain.js";
import { keysOf, partitionKeysOf, sortKeysOf } from "./table.js";

const comparison = (label, sign) => ({ label, values: 1, write: (path, value) => `${path} ${sign} ${value}` });

export const OPERATORS = {
  eq: comparison("=", "="),
  ne: comparison("≠", "<>"),
  lt: comparison("<", "<"),
  le: comparison("≤", "<="),
  gt: comparison(">", ">"),
  ge: comparison("≥", ">="),
  between: { label: "between", values: 2, write: (path, low, high) => `${path} BETWEEN ${low} AND ${high}` },
  begins: { label: "begins with", values: 1, write: (path, value) => `begins_with(${path}, ${value})` },
  contains: { label: "contains", values: 1, write: (path, value) => `contains(${path}, ${value})` },
  lacks: { label: "does not contain", values: 1, write: (path, value) => `NOT contains(${path}, ${value})` },
  exists: { label: "exists", values: 0, write: (path) => `attribute_exists(${path})` },
  missing: { label: "does not exist", values: 0, write: (path) => `attribute_not_exists(${path})` },
};

export const FILTER_TYPES = ["S", "N", "B", "BOOL", "NULL"];

export const sortKeyOperators = (type) => [
  "eq",
  "lt",
  "le",
  "gt",
  "ge",
  "between",
  ...(type === "N" ? [] : ["begins"]),
];

export const emptyCondition = () => ({ path: "", operator: "eq", type: "S", value: "", upper: "" });

export const emptyForm = () => ({
  operation: "Scan",
  index: "",
  partition: "",
  sort: emptyCondition(),
  // For an index whose keys have several attributes: the values and conditions of the second and later ones.
  morePartitions: [],
  moreSorts: [],
  filters: [],
  join: "AND",
  attributes: "",
  isDescending: false,
  isConsistent: false,
});

/** The form that a link holds. Anybody can write a link, so only known members of the right type are taken. */
export function formFromLink(text, table) {
  const known = (empty, given) =>
    Object.fromEntries(
      Object.entries(empty).map(([name, value]) => [
        name,
        isObject(given) && typeof given[name] === typeof value ? given[name] : value,
      ]),
    );
  const condition = (given) => {
    const found = known(emptyCondition(), given);
    return Object.hasOwn(OPERATORS, found.operator) && FILTER_TYPES.includes(found.type) ? found : emptyCondition();
  };
  try {
    const form = known(emptyForm(), JSON.parse(text));
    const isValid = ["Scan", "Query"].includes(form.operation) && ["AND", "OR"].includes(form.join);
    if (!isValid || !sourceOf(table, form)) return emptyForm();
    return {
      ...form,
      sort: condition(form.sort),
      morePartitions: form.morePartitions.map((value) => (typeof value === "string" ? value : "")),
      moreSorts: form.moreSorts.map(condition),
      filters: form.filters.map(condition),
    };
  } catch {
    return emptyForm();
  }
}

/** The table or the index that the form reads. */
export const sourceOf = (table, form) => (form.index ? table.indexes.find(({ name }) => name === form.index) : table);

export function readCall(table, form) {
  const source = sourceOf(table, form);
  const placeholders = new Placeholders();
  const input = { TableName: table.name };
  if (form.index) input.IndexName = form.index;
  if (form.operation === "Query") {
    input.KeyConditionExpression = keyCondition(source, form, placeholders);
    if (form.isDescending) input.ScanIndexForward = false;
  }

  const filters = form.filters.filter(({ path, value }) => path !== "" || value !== "");
  if (filters.some(({ path }) => path.trim() === "")) throw new Error("A filter has no attribute.");
  const conditions = filters.map((filter) => write(filter, placeholders.path(filter.path.trim()), placeholders));
  if (conditions.length > 0) input.FilterExpression = conditions.join(` ${form.join} `);

  const wanted = (form.attributes.match(/(?:"[^"]*"|[^,])+/g) ?? []).map((path) => path.trim()).filter(Boolean);
  if (wanted.length > 0) {
    // Without its key, an item could not be opened.
    const keys = keysOf(table).map(({ name }) => placeholders.name(name));
    input.ProjectionExpression = [...new Set([...keys, ...wanted.map((path) => placeholders.path(path))])].join(", ");
  }
  if (form.isConsistent && source.kind !== "global") input.ConsistentRead = true;
  return { operation: form.operation, input: { ...input, ...placeholders.members() } };
}

function keyCondition(source, form, placeholders) {
  const onKey = ({ name, type }, condition) =>
    write({ ...condition, path: name, type }, placeholders.name(name), placeholders);
  const values = [form.partition, ...form.morePartitions];
  const onPartition = partitionKeysOf(source).map((key, position) => {
    if (!values[position]) throw new Error(`A query needs a value for the partition key ${quoted(key.name)}.`);
    return onKey(key, { operator: "eq", value: values[position] });
  });
  const sorts = [form.sort, ...form.moreSorts];
  const onSort = sortKeysOf(source).flatMap((key, position) => {
    const sort = sorts[position] ?? emptyCondition();
    const hasUpper = sort.operator === "between" && sort.upper !== "";
    return sort.value !== "" || hasUpper ? [onKey(key, sort)] : [];
  });
  return [...onPartition, ...onSort].join(" AND ");
}

function write({ path, operator, type, value, upper }, placeholder, placeholders) {
  const texts = [value, upper].slice(0, OPERATORS[operator].values);
  return OPERATORS[operator].write(placeholder, ...texts.map((text) => placeholders.value(fromText(type, text, path))));
}
