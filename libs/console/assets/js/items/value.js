// @ts-check
// Displays one attribute value.

import { count, dateTime, plural, shorten } from "../core/format.js";
import { preview } from "../core/plain.js";
import { isSet, setMembers, TYPE_NAMES, typeOf } from "../core/values.js";
import { button } from "../ui/controls.js";
import { h, region } from "../ui/dom.js";

const ROWS_PER_STEP = 50;

export function valueCell(value, isExpiry) {
  if (!value) return undefined;
  const type = typeOf(value);
  const text = preview(value);
  const isTime = isExpiry && /^\d{9,10}$/.test(value.N ?? "");
  return h(
    "bdi.value",
    { class: `is-${type}`, title: `${TYPE_NAMES[type]}: ${text}` },
    text,
    isTime && h("span.muted", ` ${dateTime(Number(value.N))}`),
  );
}

/**
 * Like `valueCell`, but a map, list or set expands. Members are drawn only then, because a list can have 100,000.
 * @param {object | undefined} value
 * @param {boolean} [isExpiry]
 * @param {HTMLElement} [label]
 */
export function valueTree(value, isExpiry, label) {
  const type = value && typeOf(value);
  const line = [label, valueCell(value, isExpiry)];
  if (!(type === "M" || type === "L" || isSet(type))) return line;
  const summary = h("summary", line);
  const ontoggle = () => {
    if (tree.children.length > 1) return;
    const members = membersOf(value);
    summary.append(
      h("span.type", `${TYPE_NAMES[type]}, ${plural(members.length, type === "M" ? "attribute" : "value")}`),
    );
    tree.append(memberList(members));
  };
  // A click elsewhere in the row opens the item.
  const tree = h("details.value-tree", { ontoggle, onclick: (event) => event.stopPropagation() }, summary);
  return tree;
}

function membersOf(value) {
  if (value.M)
    return Object.keys(value.M)
      .sort()
      .map((name) => [name, value.M[name]]);
  return value.L ? Object.entries(value.L) : setMembers(value).map((member) => ["", member]);
}

function memberList(members) {
  const rows = [];
  const row = ([name, member]) => h("li", valueTree(member, false, name && h("bdi.member", shorten(name, 60))));
  return region("ul", (showMore) => {
    rows.push(...members.slice(rows.length, rows.length + ROWS_PER_STEP).map(row));
    const hidden = members.length - rows.length;
    return [rows, hidden > 0 && h("li", button(`Show more of ${count(hidden)}`, showMore, "bare link"))];
  });
}
