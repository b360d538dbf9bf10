// Items as rows, with a column for each attribute.

import { shorten } from "../core/format.js";
import { attribute, typeOf } from "../core/values.js";
import { button } from "../ui/controls.js";
import { h } from "../ui/dom.js";
import { valueCell, valueTree } from "./value.js";

/**
 * `selection` is a Set of items that the grid changes. `sort` is `{column, isDescending}`. Without `onSort`, `selection`
 * and `onOpen` the grid is only to look at.
 */
export function grid({
  items,
  columns,
  keys = [],
  indexKeys = [],
  ttlAttribute,
  sort,
  onSort,
  selection,
  onSelect,
  onOpen,
}) {
  const boxes = [];
  const all = h("input", {
    type: "checkbox",
    "aria-label": "Select all on this page",
    onclick: ({ target }) => choose(items, target.checked),
  });
  const showSelection = () => {
    boxes.forEach((box, position) => (box.checked = selection.has(items[position])));
    all.checked = boxes.every((box) => box.checked);
    all.indeterminate = !all.checked && boxes.some((box) => box.checked);
  };
  const choose = (chosen, isSelected) => {
    chosen.forEach((item) => (isSelected ? selection.add(item) : selection.delete(item)));
    showSelection();
    onSelect();
  };
  let lastClicked;
  const box = (position) => {
    const onclick = ({ target, shiftKey }) => {
      const other = shiftKey ? (lastClicked ?? position) : position;
      choose(items.slice(Math.min(other, position), Math.max(other, position) + 1), target.checked);
      lastClicked = position;
    };
    boxes.push(h("input", { type: "checkbox", "aria-label": `Select row ${position + 1}`, onclick }));
    return h("td.pick", { onclick: (event) => event.stopPropagation() }, boxes.at(-1));
  };

  const hasOnlyNumbers = (name) => items.every((item) => typeOf(attribute(item, name) ?? { N: "" }) === "N");
  const numeric = new Set(columns.slice(1).filter((name) => name !== ttlAttribute && hasOnlyNumbers(name)));
  const heading = (name) => {
    const direction = sort?.column === name ? (sort.isDescending ? "descending" : "ascending") : undefined;
    const roleIn = (some) => ["partition key", "sort key"][some.findIndex((key) => key.name === name)];
    const role = roleIn(indexKeys) ? `index ${roleIn(indexKeys)}` : roleIn(keys);
    const label = [h("bdi", shorten(name, 60)), role && h("span.type", role)];

    return h(
      "th",
      { scope: "col", "aria-sort": direction, class: numeric.has(name) ? "number" : undefined },
      onSort ? button(label, () => onSort(name), "bare", { "data-id": `sort ${name}` }) : label,
    );
  };

  const row = (item, position) => {
    const cells = columns.map((name, column) => {
      const [value, isExpiry] = [attribute(item, name), name === ttlAttribute];
      const content =
        column === 0 && onOpen
          ? button(valueCell(value, isExpiry) ?? "–", undefined, "bare link", { "data-id": `open ${position}` })
          : valueTree(value, isExpiry);
      return h("td", { class: numeric.has(name) ? "number" : undefined }, content);
    });
    // Who drags over a text wants to copy it.
    const onclick =
      onOpen && (({ target }) => (target.closest("button") || getSelection().isCollapsed) && onOpen(item));
    return h("tr", { onclick, class: onOpen && "opens" }, selection && box(position), cells);
  };

  const head = h("thead", h("tr", selection && h("th.pick", all), columns.map(heading)));
  const table = h("table.grid", { "aria-label": "Items", onkeydown: moveByArrows }, head, h("tbody", items.map(row)));
  if (selection) showSelection();
  return h("div.scroll.grid-frame", table);
}

function moveByArrows(event) {
  const row = event.target.closest("tr");
  const other = { ArrowDown: row.nextElementSibling, ArrowUp: row.previousElementSibling }[event.key];
  if (!other) return;
  event.preventDefault();
  other.cells[event.target.closest("td").cellIndex].querySelector("button, input, summary")?.focus();
}
