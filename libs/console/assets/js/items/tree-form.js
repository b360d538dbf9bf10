// An item as a form: a row for each attribute, and below it rows for what it holds.

import { count, dateTime, plural } from "../core/format.js";
import { changeType, emptyNode, hasChildren } from "../core/item-tree.js";
import { lineEndingRestorer } from "../core/line-endings.js";
import { isSet, TYPE_NAMES } from "../core/values.js";
import { addButton, button, iconButton, select, textArea, textInput } from "../ui/controls.js";
import { focusFirst, h, region } from "../ui/dom.js";
import { binaryField } from "./binary.js";

/** A list can have 100,000 members. */
const ROWS_PER_STEP = 50;
const OPEN_CHILDREN_MAX = 10;

/** Changes the tree under `root`, whose first children are the table's keys. */
export function treeForm(root, table, keys) {
  const fixedCount = keys.length;
  return h(
    "div.tree",
    h("div.node.heading", h("span", "Attribute"), h("span", "Type"), h("span", "Value")),
    childRows(root, "", 0, { fixedCount, table }),
  );
}

function childRows(parent, path, depth, { fixedCount = 0, table }) {
  parent.shownCount ??= ROWS_PER_STEP;
  const rows = region("div.children", (redraw) => {
    const add = () => {
      parent.children.push({ ...emptyNode(isSet(parent.type) ? parent.type[0] : "S"), isAdded: true });
      redraw();
      focusFirst([...rows.querySelectorAll(":scope > .branch")].at(-1));
    };
    const showMore = () => {
      parent.shownCount += 4 * ROWS_PER_STEP;
      redraw();
    };
    const row = (node, position) => {
      if (position >= parent.shownCount && !node.isAdded) return undefined;
      const remove = () => {
        parent.children.splice(position, 1);
        redraw();
      };
      const own =
        parent.type === "M" ? [path, node.name || "new attribute"].filter(Boolean).join(".") : `${path}[${position}]`;
      const isExpiry = depth === 0 && node.name !== "" && node.name === table.ttlAttribute;
      return branch(node, { parent, position, path: own, depth, isKey: position < fixedCount, isExpiry, remove });
    };
    const shown = parent.children.map(row).filter(Boolean);
    const hidden = parent.children.length - shown.length;
    return [
      shown,
      h(
        "div.row",
        hidden > 0 && button(`Show more of ${count(hidden)}`, showMore, "quiet"),
        addButton(parent.type === "M" ? "Add attribute" : "Add value", add, {
          "aria-label": path ? `Add to ${path}` : undefined,
        }),
      ),
    ];
  });
  return rows;
}

function branch(node, { parent, position, path, depth, isKey, isExpiry, remove }) {
  node.isOpen ??= depth < 2 && node.children.length <= OPEN_CHILDREN_MAX;
  return region("div.branch", (redraw) => {
    const retype = () => {
      changeType(node, node.type);
      node.isOpen = true;
      redraw();
    };
    let name = h("span.muted.fixed", String(position));
    if (isKey)
      name = h("span.fixed", h("code", node.name), " ", h("span.type", position === 0 ? "partition key" : "sort key"));
    else if (parent.type === "M")
      name = textInput(node, "name", { "aria-label": `Name of ${path}`, placeholder: "Name" });
    const type =
      isKey || isSet(parent.type)
        ? h("span.muted.fixed", TYPE_NAMES[node.type])
        : select(node, "type", Object.entries(TYPE_NAMES), retype, { "aria-label": `Type of ${path}` });
    return [
      h(
        "div.node",
        name,
        type,
        h("div", valueField(node, path, redraw), isExpiry && expiry(node)),
        !isKey && iconButton("close", `Remove ${path}`, remove),
      ),
      hasChildren(node.type) && node.isOpen && childRows(node, path, depth + 1, {}),
    ];
  });
}

function valueField(node, path, redraw) {
  const label = { "aria-label": `Value of ${path}` };
  if (node.type === "NULL") return h("span.muted.fixed", "null");
  if (node.type === "BOOL")
    return select(
      node,
      "text",
      [
        ["true", "true"],
        ["false", "false"],
      ],
      undefined,
      label,
    );
  if (node.type === "N") return textInput(node, "text", label);
  if (node.type === "B") return binaryField(node, path, redraw);
  if (node.type === "S") {
    const restore = lineEndingRestorer(node.text);
    return textArea({
      ...label,
      onkeydown: submitOnEnter,
      value: node.text,
      oninput: ({ target }) => (node.text = restore(target.value, target.selectionEnd)),
    });
  }
  const toggle = () => {
    node.isOpen = !node.isOpen;
    redraw();
  };
  const text = node.isOpen
    ? "Collapse"
    : `Show ${plural(node.children.length, node.type === "M" ? "attribute" : "value")}`;
  return button(text, toggle, "quiet", { "aria-expanded": node.isOpen });
}

/** A text of one line looks like any other field, and so should act like one. Shift+Enter adds a line. */
function submitOnEnter(event) {
  const isPlainEnter =
    event.key === "Enter" && !(event.shiftKey || event.ctrlKey || event.metaKey || event.isComposing);
  if (!isPlainEnter || event.target.value.includes("\n")) return;
  event.preventDefault();
  event.target.form.requestSubmit();
}

const expiry = ({ text }) => /^\d{9,10}$/.test(text) && h("small.muted", `Stored expiry: ${dateTime(Number(text))}`);
