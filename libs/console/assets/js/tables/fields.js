// The fields of a table's settings, for creating it and for changing it. They change the table that they are given.

import { words } from "../core/format.js";
import { defaultScaling, DIRECTIONS } from "../core/scaling.js";
import { emptyKey, globalIndexes, isProvisioned, KEY_ATTRIBUTES_MAX, STREAM_VIEWS } from "../core/table.js";
import { TYPE_NAMES } from "../core/values.js";
import { addButton, checkbox, choice, countInput, field, iconButton, select, textInput } from "../ui/controls.js";
import { focusFirst, h, region } from "../ui/dom.js";
import { bind } from "../ui/field-errors.js";

const KEY_TYPES = ["S", "N", "B"].map((type) => [type, TYPE_NAMES[type]]);

/** Of a table or an index. A local index shares the table's partition key. */
export function keyFields(part) {
  const sortKey = part.sortKey ?? emptyKey();
  const isLocal = part.kind === "local";
  const pair = (label, key, placeholder) =>
    h(
      "div.key-field",
      field(label, bind(textInput(key, "name", { placeholder }), part, key === sortKey ? "sortKey" : "partitionKey")),
      select(key, "type", KEY_TYPES, undefined, { "aria-label": `Type of ${label.toLowerCase()}` }),
    );
  return h(
    "div.fields",
    { oninput: () => (part.sortKey = sortKey.name === "" ? null : sortKey) },
    !isLocal && pair("Partition key", part.partitionKey),
    pair("Sort key", sortKey, isLocal ? "" : "Optional"),
  );
}

/** The second and later attributes of a global index's partition key and sort key. */
function moreKeyFields(index) {
  const lists = [
    ["Partition key", (index.morePartitionKeys ??= [])],
    ["Sort key", (index.moreSortKeys ??= [])],
  ];
  const fields = region("div.stack.tight", (redraw) => {
    const row = (label, keys) => (key, position) => {
      const name = `${label} attribute ${position + 2}`;
      const remove = () => {
        keys.splice(position, 1);
        redraw();
      };
      return h(
        "div.row.tag",
        textInput(key, "name", { "aria-label": name, placeholder: name }),
        select(key, "type", KEY_TYPES, undefined, { "aria-label": `Type of ${name.toLowerCase()}` }),
        iconButton("close", `Remove ${name.toLowerCase()}`, remove),
      );
    };
    const adder = ([label, keys]) => {
      const add = () => {
        keys.push(emptyKey());
        redraw();
        fields.querySelector(`[aria-label="${label} attribute ${keys.length + 1}"]`).focus();
      };
      return keys.length + 1 < KEY_ATTRIBUTES_MAX && addButton(`Extend ${label.toLowerCase()}`, add);
    };
    return [lists.map(([label, keys]) => keys.map(row(label, keys))), h("div.row", lists.map(adder))];
  });
  return fields;
}

export function indexFields(table, index) {
  const projections = [
    ["ALL", "All attributes"],
    ["KEYS_ONLY", "Only keys"],
    ["INCLUDE", "Keys and some attributes"],
  ];
  const include = ({ target }) =>
    (index.included = target.value
      .split(",")
      .map((name) => name.trim())
      .filter(Boolean));
  const name = textInput(index, "name");
  let suggestion = "";
  const suggestName = () => {
    if (index.name !== suggestion) return;
    const keys = [index.kind === "global" && index.partitionKey.name, index.sortKey?.name].filter(Boolean);
    suggestion = keys.length > 0 ? `by-${keys.join("-")}`.replace(/[^\w.-]+/g, "-") : "";
    name.value = index.name = suggestion;
  };
  return [
    h("div", { oninput: suggestName }, keyFields(index)),
    index.kind === "global" && moreKeyFields(index),
    region("div.fields", (redraw) => [
      field("Index name", name),
      field("Projection", select(index, "projection", projections, redraw)),
      index.projection === "INCLUDE" &&
        field(
          "Included attributes",
          bind(
            textInput({ text: index.included.join(", ") }, "text", { oninput: include, placeholder: "name, price" }),
            index,
            "included",
          ),
        ),
    ]),
    index.kind === "global" && isProvisioned(table) && unitFields(table, index.capacity),
  ];
}

/** With `listsIndexes`, also the capacity of each global index. */
export function capacityFields(table, { listsIndexes, onModeChange }) {
  const modes = [
    ["PAY_PER_REQUEST", "On-demand", "Serves any request rate, up to an optional maximum."],
    ["PROVISIONED", "Provisioned", "Throttles requests beyond the units that you set."],
  ];
  return region("div.stack", (redraw) => [
    choice("Capacity mode", table, "billingMode", modes, () => {
      redraw();
      onModeChange?.();
    }),
    unitFields(table, table.capacity),
    listsIndexes &&
      globalIndexes(table).map(({ name, capacity }) =>
        h("fieldset", h("legend", `Index ${name}`), unitFields(table, capacity)),
      ),
  ]);
}

function unitFields(table, capacity) {
  if (isProvisioned(table))
    return h(
      "div.stack",
      h(
        "div.fields",
        field("Read units", countInput(capacity, "read")),
        field("Write units", countInput(capacity, "write")),
      ),
      table.scalingProblem
        ? h("small.muted", `Auto scaling is unknown: ${table.scalingProblem}`)
        : DIRECTIONS.map((direction) => scalingFields(capacity, direction)),
    );
  const limit = (label, member) => field(label, countInput(capacity, member, { placeholder: "No limit" }));
  return h("div.fields", limit("Maximum read units", "readMax"), limit("Maximum write units", "writeMax"));
}

function scalingFields(capacity, direction) {
  let kept = capacity.scaling[direction];
  const model = { isOn: kept !== null };
  const numbers = region("div.fields.thirds", () => {
    const scaling = capacity.scaling[direction];
    return (
      scaling && [
        field(`Minimum ${direction} units`, countInput(scaling, "min")),
        field(`Maximum ${direction} units`, countInput(scaling, "max")),
        field(`Target ${direction} percent`, countInput(scaling, "percent", { placeholder: "No tracking" })),
      ]
    );
  });
  const toggle = () => {
    kept ??= defaultScaling(capacity[direction]);
    capacity.scaling[direction] = model.isOn ? kept : null;
    numbers.redraw();
  };
  return h("div.stack.tight", checkbox(`Auto scaling of ${direction}s`, model, "isOn", toggle), numbers);
}

export const streamField = (table) =>
  field(
    "Stream",
    select(table, "streamView", [["", "Off"], ...STREAM_VIEWS.map((view) => [view, words(view)])]),
    "Keeps a record of each change for 24 hours.",
  );

export const ttlField = (table) =>
  field(
    "TTL attribute",
    textInput(table, "ttlAttribute", { placeholder: "Off" }),
    "An item is deleted after the time in this attribute, in seconds since 1970.",
  );

export const recoveryField = (table) =>
  field(
    "Days of point-in-time recovery",
    countInput(table, "recoveryDays", { placeholder: "Off" }),
    "1 to 35. Any second of these days can be restored.",
  );

export const classField = (table) =>
  field(
    "Table class",
    select(
      table,
      "tableClass",
      ["STANDARD", "STANDARD_INFREQUENT_ACCESS"].map((name) => [name, words(name)]),
    ),
  );

export function encryptionFields(table) {
  const keys = [
    ["master", "Master key", "The cluster's key, if it has one. At Amazon, the owned key."],
    ["managed", "Managed key", "A key that the cluster derives from its master key."],
    ["own", "Your own key", "A key in Vault or AWS KMS. Revoking it closes the table."],
  ];
  return region("div.stack", (redraw) => [
    choice("Encryption key", table, "encryption", keys, redraw),
    table.encryption === "own" && field("Name or ARN of your key", textInput(table, "ownKey")),
  ]);
}

export const protectionField = (table) => checkbox("Deletion protection", table, "isProtected");

export function tagFields(table) {
  const rows = region("div.stack.tight", (redraw) => {
    const row = (tag, position) => {
      const remove = () => {
        table.tags.splice(position, 1);
        redraw();
      };
      return h(
        "div.row.tag",
        textInput(tag, "key", { "aria-label": `Key of tag ${position + 1}`, placeholder: "Key" }),
        textInput(tag, "value", { "aria-label": `Value of tag ${position + 1}`, placeholder: "Value" }),
        iconButton("close", `Remove tag ${position + 1}`, remove),
      );
    };
    const add = () => {
      table.tags.push({ key: "", value: "" });
      redraw();
      focusFirst([...rows.querySelectorAll(".tag")].at(-1));
    };
    return [table.tags.map(row), h("div", addButton("Add tag", add))];
  });
  return rows;
}
