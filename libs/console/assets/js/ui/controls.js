// Buttons, and fields that write what is entered into `model[member]`.

import { h, newId } from "./dom.js";
import { bind } from "./field-errors.js";
import { icon } from "./icons.js";

/** `kind` is `primary`, `danger`, `quiet` or empty. */
export const button = (label, onclick, kind = "", attributes = {}) =>
  h("button", { type: "button", class: kind, onclick, ...attributes }, label);

export const iconButton = (name, label, onclick, attributes = {}) =>
  button(icon(name), onclick, "quiet square", { "aria-label": label, title: label, ...attributes });

export const addButton = (label, onclick, attributes) =>
  button([icon("plus"), label], onclick, "quiet add", attributes);

/** Browsers would send what is typed to a spelling service, and keep it for later forms. */
const VERBATIM = { spellcheck: "false", autocomplete: "off", autocapitalize: "off" };

export const textInput = (model, member, attributes = {}) =>
  bind(
    h("input", {
      ...VERBATIM,
      value: model[member],
      oninput: ({ target }) => (model[member] = target.value),
      ...attributes,
    }),
    model,
    member,
  );

/** For counts, not for the numbers of items. An empty field is null. */
export const countInput = (model, member, attributes = {}) =>
  textInput(model, member, {
    inputmode: "numeric",
    oninput: ({ target }) => (model[member] = target.value.trim() === "" ? null : Number(target.value)),
    ...attributes,
  });

/** `options` are pairs of value and label. */
export function select(model, member, options, onChange, attributes = {}) {
  const oninput = ({ target }) => {
    model[member] = options[target.selectedIndex][0];
    onChange?.();
  };
  const elements = options.map(([value, label]) => h("option", { value, selected: value === model[member] }, label));
  return h("select", { oninput, ...attributes }, elements);
}

export function checkbox(label, model, member, onChange, attributes = {}) {
  const oninput = ({ target }) => {
    model[member] = target.checked;
    onChange?.();
  };
  return h(
    "label.check",
    h("input", { type: "checkbox", checked: model[member], oninput, ...attributes }),
    h("span", label),
  );
}

/** Radio buttons side by side. `options` are value, label and, for the large kind, an explanation. */
export function choice(label, model, member, options, onChange) {
  const name = newId();
  const radio = ([value, text, note]) => {
    const oninput = () => {
      model[member] = value;
      onChange?.();
    };
    return h(
      "label",
      h("input", { type: "radio", name, checked: model[member] === value, oninput }),
      h("span", text),
      note && h("small", note),
    );
  };
  return h(
    options[0][2] ? "div.options" : "div.segments",
    { role: "radiogroup", "aria-label": label },
    options.map(radio),
  );
}

export function field(label, control, hint) {
  control.id = newId();
  const note = hint && h("small", { id: newId() }, hint);
  if (note) control.setAttribute("aria-describedby", note.id);
  return h("div.field", h("label", { for: control.id }, label), control, note);
}

/** A text area that grows with its text. */
export const textArea = (attributes) => h("textarea", { ...VERBATIM, rows: 1, ...attributes });

/** Enter makes a new line in a text area, so Ctrl+Enter submits from anywhere. */
export function form(selector, onSubmit, ...children) {
  const onsubmit = (event) => {
    event.preventDefault();
    onSubmit();
  };
  const onkeydown = (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) onsubmit(event);
  };
  return h(selector, { onsubmit, onkeydown, novalidate: true }, children);
}

export const submitButton = (label, kind = "primary") =>
  h("button", { type: "submit", class: kind, title: "Ctrl+Enter" }, label);
