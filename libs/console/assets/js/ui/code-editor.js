// @ts-check
// Highlighting and completion for a text area. Its own text is transparent, above a highlighted copy.

import { fill, h, newId } from "./dom.js";

/**
 * @typedef {(text: string) => import("../core/syntax.js").Token[]} Tokenize
 * @typedef {import("../core/completion.js").Completion} Completion
 */

/** Every keystroke redraws all tokens, so a longer text stays plain. */
const HIGHLIGHTED_LENGTH_MAX = 30_000;
const PLAIN_KINDS = ["space", "symbol", "word"];

/**
 * @param {string} code
 * @param {Tokenize} tokenize
 */
export function highlighted(code, tokenize) {
  if (code.length > HIGHLIGHTED_LENGTH_MAX) return code;
  return tokenize(code).map(({ kind, text }) => (PLAIN_KINDS.includes(kind) ? text : h(`span.token-${kind}`, text)));
}

/**
 * Unlike setting the value, this can be undone with Ctrl+Z.
 * @param {HTMLTextAreaElement} area
 * @param {string} text
 */
export function replaceText(area, text, start = 0, end = area.value.length) {
  area.focus();
  area.setSelectionRange(start, end);
  if (document.execCommand("insertText", false, text)) return;
  area.setRangeText(text, start, end, "end");
  area.dispatchEvent(new Event("input", { bubbles: true }));
}

/**
 * @param {HTMLTextAreaElement} area
 * @param {Tokenize} tokenize
 * @param {(text: string, caret: number) => Completion | Promise<Completion>} complete
 */
export function codeEditor(area, tokenize, complete) {
  const copy = h("pre", { "aria-hidden": true });
  const followScroll = () => (copy.scrollTop = area.scrollTop);
  const draw = () => {
    copy.hidden = area.value.length > HIGHLIGHTED_LENGTH_MAX;
    // Without the line break, an empty last line has no height.
    fill(copy, !copy.hidden && [highlighted(area.value, tokenize), "\n"]);
    followScroll();
  };
  area.addEventListener("input", draw);
  area.addEventListener("scroll", followScroll);
  draw();
  return h("div.code-editor", copy, area, suggestionList(area, copy, complete));
}

function suggestionList(area, copy, complete) {
  const list = h("ul.suggestions", { id: newId(), role: "listbox", "aria-label": "Suggestions", hidden: true });
  let completion, active, newest;

  const close = () => {
    newest = undefined;
    list.hidden = true;
    area.removeAttribute("aria-activedescendant");
  };
  const activate = (position) => {
    active = (position + list.children.length) % list.children.length;
    [...list.children].forEach((option, other) => (option.ariaSelected = String(other === active)));
    area.setAttribute("aria-activedescendant", list.children[active].id);
  };
  const accept = (position) => {
    replaceText(area, completion.suggestions[position].text, completion.start, completion.end);
    close();
  };
  const option = ({ label, note }, position) =>
    h("li", { id: newId(), role: "option", onclick: () => accept(position) }, h("code", label), h("span.type", note));
  const open = async () => {
    close();
    if (copy.hidden) return;
    const attempt = (newest = Symbol());
    const found = await complete(area.value, area.selectionEnd);
    if (attempt !== newest || found.suggestions.length === 0) return;
    completion = found;
    fill(list, found.suggestions.map(option)).hidden = false;
    activate(0);
    place(list, characterBox(copy, found.start));
  };
  const actions = new Map([
    ["ArrowDown", () => activate(active + 1)],
    ["ArrowUp", () => activate(active - 1)],
    ["Tab", () => accept(active)],
    ["Enter", () => accept(active)],
    ["Escape", close],
  ]);
  area.addEventListener("keydown", (event) => {
    const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.isComposing);
    const action = event.ctrlKey && event.key === " " ? open : isPlain && !list.hidden && actions.get(event.key);
    if (!action) return close();
    event.preventDefault();
    action();
  });
  area.addEventListener("input", ({ data, isComposing }) =>
    !isComposing && /^[\p{L}\w"'.-]$/u.test(data ?? "") ? open() : close(),
  );
  for (const name of ["blur", "pointerdown"]) area.addEventListener(name, close);
  area.addEventListener("wheel", close, { passive: true });
  // The text area keeps the focus during a click.
  list.addEventListener("mousedown", (event) => event.preventDefault());
  area.setAttribute("aria-autocomplete", "list");
  area.setAttribute("aria-controls", list.id);
  return list;
}

function characterBox(element, position) {
  const texts = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
  let offset = position;
  while (offset >= texts.nextNode().nodeValue.length) offset -= texts.currentNode.nodeValue.length;
  const range = new Range();
  range.setStart(texts.currentNode, offset);
  range.setEnd(texts.currentNode, offset + 1);
  return range.getBoundingClientRect();
}

function place(list, { left, top, bottom }) {
  list.style.left = `${Math.min(left, innerWidth - list.offsetWidth)}px`;
  list.style.top = `${bottom + list.offsetHeight < innerHeight ? bottom + 4 : top - list.offsetHeight - 4}px`;
}
