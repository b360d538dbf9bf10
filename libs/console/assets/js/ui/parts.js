// The pieces that pages are made of.

import { words } from "../core/format.js";
import { h } from "./dom.js";

export const pageHeader = (title, details, ...actions) =>
  h("header.page-header", h("div.title", h("h1", title), details), h("div.actions", actions));

export const card = (title, actions, ...content) =>
  h("section.card", { "aria-label": title }, h("header", h("h2", title), h("div.actions", actions)), content);

/** `rows` are pairs of name and value. */
export const facts = (rows) =>
  h(
    "dl.facts",
    rows.filter(Boolean).map(([name, value]) => [h("dt", name), h("dd", value)]),
  );

/** Large figures side by side, from triples of name, value and an optional level as in `badge`. */
export const figures = (rows) =>
  h(
    "div.figures",
    rows.map(([name, value, level]) =>
      h("div", { role: "group", "aria-label": name }, h("span", name), h("strong", { class: level }, value)),
    ),
  );

/** `level` is `good`, `warn`, `bad`, `info` or empty. */
export const badge = (text, level = "") => h("span.badge", { class: level }, text);

export const CLOSED = "INACCESSIBLE_ENCRYPTION_CREDENTIALS";

export function statusBadge(status) {
  if (status === CLOSED) return badge("Key inaccessible", "bad");
  if (["ACTIVE", "AVAILABLE", "COMPLETED"].includes(status)) return badge(words(status), "good");
  return badge(words(status), status.endsWith("ING") || status === "IN_PROGRESS" ? "warn" : "bad");
}

export const muted = (...text) => h("span.muted", text);

export const keyLabel = (key) =>
  key ? h("span.key-name", h("code", key.name), " ", h("span.type", key.type)) : muted("–");

/** A heading that ends in `#` is that of a column of numbers. */
export function dataTable(headings, rows) {
  const kind = (column) =>
    headings[column].endsWith("#") ? "number" : headings[column] === "" ? "row-actions" : undefined;
  const heading = (text, column) =>
    h("th", { class: kind(column), scope: "col" }, text.replace(/#$/, "") || h("span.unseen", "Actions"));
  const row = (cells) =>
    h(
      "tr",
      cells.map((cell, column) => h("td", { class: kind(column) }, cell)),
    );
  return h("div.scroll", h("table", h("thead", h("tr", headings.map(heading))), h("tbody", rows.map(row))));
}

export function meter(label, share, level = "") {
  const bar = h("span", { class: level });
  bar.style.width = `${Math.min(100, share * 100)}%`;
  return h(
    "span.meter",
    { role: "meter", "aria-label": label, "aria-valuenow": Math.min(100, Math.round(share * 100)) },
    bar,
  );
}
