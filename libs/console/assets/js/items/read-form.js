// The form for Scan and Query.

import { emptyCondition, FILTER_TYPES, OPERATORS, sortKeyOperators, sourceOf } from "../core/read-call.js";
import { partitionKeysOf, sortKeysOf } from "../core/table.js";
import { isSet, TYPE_NAMES } from "../core/values.js";
import {
  addButton,
  button,
  checkbox,
  choice,
  field,
  form,
  iconButton,
  select,
  submitButton,
  textInput,
} from "../ui/controls.js";
import { fill, h, newId, region } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { keyLabel } from "../ui/parts.js";

/** Changes `model`, an `emptyForm()`. `knownTypes` gives a Map from the attributes seen so far to their types. */
export function readForm({ table, model, knownTypes, onRun, onCode }) {
  const suggestions = h("datalist", { id: newId() });
  const suggest = () =>
    fill(
      suggestions,
      [...knownTypes().keys()]
        .sort()
        .slice(0, 200)
        .map((value) => h("option", { value })),
    );
  const view = { hasOptions: model.attributes !== "" || model.isConsistent };

  const fields = region("div.stack.tight", (redraw) => {
    const source = sourceOf(table, model);
    const sources = [["", "Table"], ...table.indexes.map(({ name }) => [name, `Index ${name}`])];
    const changeSource = () => {
      Object.assign(model, { partition: "", sort: emptyCondition(), morePartitions: [], moreSorts: [] });
      redraw();
    };
    const addFilter = () => {
      model.filters.push(emptyCondition());
      redraw();
      [...fields.querySelectorAll(".filter > input")].at(-1).focus();
    };
    const toggleOptions = () => {
      view.hasOptions = !view.hasOptions;
      redraw();
    };
    return [
      h(
        "div.row",
        choice(
          "Operation",
          model,
          "operation",
          [
            ["Scan", "Scan"],
            ["Query", "Query"],
          ],
          redraw,
        ),
        table.indexes.length > 0 && select(model, "index", sources, changeSource, { "aria-label": "Table or index" }),
        addButton("Filter", addFilter),
        button("Options", toggleOptions, "quiet", { "aria-expanded": view.hasOptions }),
        h("span.grow"),
        button([icon("code"), "Code"], onCode, "quiet"),
        submitButton("Run"),
      ),
      model.operation === "Query" && keyRows(source, model, redraw),
      model.filters.map((filter, position) =>
        filterRow(model, filter, position, { list: suggestions.id, suggest, knownTypes }, redraw),
      ),
      view.hasOptions &&
        h(
          "div.row.options-row",
          field("Only these attributes", textInput(model, "attributes", { placeholder: "name, address.city" })),
          source.kind !== "global" && checkbox("Strongly consistent", model, "isConsistent"),
        ),
    ];
  });
  return form("form.card.padded", onRun, fields, suggestions);
}

function keyRows(source, model, redraw) {
  const labelAt = (label, position) => (position === 0 ? label : `${label} attribute ${position + 1}`);
  const partitionRow = (key, position) => {
    const attributes = {
      "aria-label": `${labelAt("Partition key", position)} value`,
      placeholder: placeholder(key.type),
    };
    if (position > 0) model.morePartitions[position - 1] ??= "";
    const [holder, member] = position === 0 ? [model, "partition"] : [model.morePartitions, position - 1];
    return h(
      "div.condition",
      h("span.muted", "Partition key"),
      keyLabel(key),
      h("span.fixed", "="),
      h("div.row", textInput(holder, member, attributes)),
    );
  };
  const sortRow = (key, position) => {
    const label = labelAt("Sort key", position);
    const condition = position === 0 ? model.sort : (model.moreSorts[position - 1] ??= emptyCondition());
    return h(
      "div.condition",
      h("span.muted", "Sort key"),
      keyLabel(key),
      operatorSelect(condition, sortKeyOperators(key.type), label, redraw),
      h("div.row", valueInputs(condition, label, "Any"), position === 0 && checkbox("Descending", model, "isDescending")),
    );
  };
  return [partitionKeysOf(source).map(partitionRow), sortKeysOf(source).map(sortRow)];
}

function filterRow(model, filter, position, { list, suggest, knownTypes }, redraw) {
  const label = `Filter ${position + 1}`;
  const remove = () => {
    model.filters.splice(position, 1);
    redraw();
  };
  const types = FILTER_TYPES.map((type) => [type, TYPE_NAMES[type]]);
  const typeSelect = select(filter, "type", types, redraw, { "aria-label": `${label} type` });
  // A filter of the wrong type is no error. It just finds nothing.
  const oninput = ({ target }) => {
    filter.path = target.value;
    const seen = knownTypes().get(filter.path);
    const type = isSet(seen) ? seen[0] : seen;
    if (FILTER_TYPES.includes(type) && filter.type !== "NULL") typeSelect.value = filter.type = type;
  };
  const hasValue = OPERATORS[filter.operator].values > 0;
  return h(
    "div.condition.filter",
    position === 1
      ? select(
          model,
          "join",
          [
            ["AND", "and"],
            ["OR", "or"],
          ],
          redraw,
          { "aria-label": "Join filters by" },
        )
      : h("span.muted", position === 0 ? "Filter" : model.join.toLowerCase()),
    textInput(filter, "path", {
      "aria-label": `${label} attribute`,
      placeholder: "Attribute",
      list,
      onfocus: suggest,
      oninput,
    }),
    operatorSelect(filter, Object.keys(OPERATORS), label, redraw),
    h(
      "div.row",
      hasValue && typeSelect,
      hasValue && filter.type !== "NULL" && valueInputs(filter, label, placeholder(filter.type)),
      iconButton("close", `Remove ${label.toLowerCase()}`, remove),
    ),
  );
}

const placeholder = (type) => ({ B: "base64", BOOL: "true or false" })[type] ?? "Value";

const operatorSelect = (condition, operators, label, redraw) =>
  select(
    condition,
    "operator",
    operators.map((name) => [name, OPERATORS[name].label]),
    redraw,
    { "aria-label": `${label} condition` },
  );

const valueInputs = (condition, label, hint) => [
  textInput(condition, "value", { "aria-label": `${label} value`, placeholder: hint }),
  condition.operator === "between" && ["and", textInput(condition, "upper", { "aria-label": `${label} upper value` })],
];
