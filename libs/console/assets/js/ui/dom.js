// Builds elements. Strings always become text nodes, so users' text cannot become markup.

const SVG = "http://www.w3.org/2000/svg";
const PROPERTIES = ["value", "checked", "indeterminate"];
const FIELD = ":is(input, textarea, select):enabled:not([type=radio]:not(:checked), .code *)";
const FOCUSABLE = "a[href], button:enabled, input:enabled, select:enabled, textarea:enabled, summary";

/** `h("a.button", {href}, "Text")`. Attributes are optional. Children may be nested lists, and false or null for none. */
export const h = (selector, ...content) => build(document.createElement(selector.split(".")[0]), selector, content);

export const svg = (selector, ...content) =>
  build(document.createElementNS(SVG, selector.split(".")[0]), selector, content);

export function fill(element, ...children) {
  element.replaceChildren(...nodes(children));
  return element;
}

/** Like `fill`, and the focus stays with the control that has the same `data-id`, or else the same position. */
export function refill(element, ...children) {
  const controls = () => [...element.querySelectorAll(FOCUSABLE)];
  const active = document.activeElement;
  const position = controls().indexOf(active);
  fill(element, children);
  if (position < 0) return element;
  const now = controls();
  const same = now.find(
    (control) => control === active || (active.dataset.id && control.dataset.id === active.dataset.id),
  );
  (same ?? now[position] ?? now.at(-1))?.focus({ preventScroll: true });
  return element;
}

/** An element that draws its content anew. `render` gets the function that does so, and forms around it are notified. */
export function region(selector, render) {
  const element = h(selector);
  element.redraw = () => {
    refill(element, render(element.redraw));
    element.dispatchEvent(new Event("input", { bubbles: true }));
  };
  return fill(element, render(element.redraw));
}

export const focusFirst = (element) => element?.querySelector(FIELD)?.focus();

let idCount = 0;

export const newId = () => `id-${(idCount += 1)}`;

function build(element, selector, content) {
  const hasAttributes = content[0]?.constructor === Object;
  element.append(...nodes(hasAttributes ? content.slice(1) : content));
  for (const [name, value] of Object.entries(hasAttributes ? content[0] : {})) {
    if (value === undefined || value === null) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (PROPERTIES.includes(name)) element[name] = value;
    else if (name.startsWith("aria-") || typeof value !== "boolean") element.setAttribute(name, value);
    else element.toggleAttribute(name, value);
  }
  for (const name of selector.split(".").slice(1)) element.classList.add(name);
  return element;
}

const nodes = (children) => children.flat(Infinity).filter((child) => child || child === 0);
