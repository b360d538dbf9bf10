// @ts-check
// Suggestions for the word at the caret.

import { jsonTokens, KEYWORDS, partiqlTokens } from "./syntax.js";
import { TYPE_NAMES } from "./values.js";

/**
 * @typedef {import("./syntax.js").Token} Token
 * @typedef {{label: string, note: string, text: string}} Suggestion
 * @typedef {{start: number, end: number, suggestions: Suggestion[]}} Completion A suggestion's text replaces this range.
 * @typedef {{tables: string[], indexes: string[], attributes: string[]}} Names
 */

const SUGGESTIONS_MAX = 8;
const BEFORE_TABLE = /^(from|into|update)$/i;

/**
 * The table and index of the PartiQL statement at the caret.
 * @param {string} text
 * @returns {{table?: string, index?: string}}
 */
export function statementSource(text, caret = 0) {
  const all = partiqlTokens(text).filter(isSignificant);
  const first = all.findLastIndex((token) => token.text === ";" && token.start < caret) + 1;
  const keyword = all.findIndex((token, at) => at >= first && (token.text === ";" || BEFORE_TABLE.test(token.text)));
  if (keyword < 0 || all[keyword].text === ";") return {};
  const [table, dot, index] = all.slice(keyword + 1, keyword + 4).map((token) => token.text.replaceAll('"', ""));
  return { table, index: dot === "." ? index : undefined };
}

/**
 * @param {string} text
 * @param {number} caret
 * @param {Names} names
 * @returns {Completion}
 */
export function completePartiql(text, caret, { tables, indexes, attributes }) {
  const { token, before } = locate(partiqlTokens(text), caret);
  /** @type {(names: string[], note: string, mark?: string) => Suggestion[]} */
  const quote = (names, note, mark = '"') =>
    names.map((label) => ({ label, note, text: mark + label.replaceAll(mark, mark + mark) + mark }));
  const candidates = () => {
    if (token.kind === "comment" || token.kind === "number") return [];
    if (expectsMemberName(before)) return quote(attributes, "attribute", "'");
    if (token.kind === "string") return [];
    if (BEFORE_TABLE.test(before.at(-1) ?? "")) return quote(tables, "table");
    if (before.at(-1) === ".") return BEFORE_TABLE.test(before.at(-3) ?? "") ? quote(indexes, "index") : [];
    return [...quote(attributes, "attribute"), ...(token.kind === "name" ? [] : KEYWORDS.map(keywordSuggestion))];
  };
  return matching(token, caret, candidates());
}

/**
 * @param {string} text An item.
 * @param {number} caret
 * @param {string[]} attributes
 * @param {boolean} isTyped Whether the text is DynamoDB JSON.
 * @returns {Completion}
 */
export function completeJson(text, caret, attributes, isTyped) {
  const { token, before } = locate(jsonTokens(text), caret);
  /** @type {(label: string, note: string) => Suggestion} */
  const member = (label, note) => ({ label, note, text: JSON.stringify(label) + (token.kind === "name" ? "" : ": ") });
  const candidates = () => {
    if (!expectsMemberName(before))
      return token.text.startsWith('"') ? [] : ["true", "false", "null"].map(keywordSuggestion);
    const depth = openBrackets(before).length;
    if (depth === 1) return attributes.map((name) => member(name, "attribute"));
    // In DynamoDB JSON, every second level is a type.
    return isTyped && depth % 2 === 0 ? Object.entries(TYPE_NAMES).map(([type, name]) => member(type, name)) : [];
  };
  return matching(token, caret, candidates());
}

/** @param {Token} token */
const isSignificant = ({ kind }) => kind !== "space" && kind !== "comment";

/** @param {string} label */
const keywordSuggestion = (label) => ({ label, note: "", text: label });

/** @param {string[]} before */
const expectsMemberName = (before) => /^[{,]$/.test(before.at(-1) ?? "") && openBrackets(before).at(-1) === "{";

/**
 * The token being typed, which is empty between words, and the texts of those before it.
 * @param {Token[]} tokens
 * @param {number} caret
 */
function locate(tokens, caret) {
  const last = tokens.findLast(({ start }) => start < caret);
  const token = last && !["space", "symbol"].includes(last.kind) ? last : { kind: "word", text: "", start: caret };
  return {
    token,
    before: tokens.filter((other) => other.start < token.start && isSignificant(other)).map(({ text }) => text),
  };
}

/** @param {string[]} texts */
function openBrackets(texts) {
  const open = [];
  for (const text of texts) {
    if (/^[{[<]$/.test(text)) open.push(text);
    else if (/^[}\]>]$/.test(text)) open.pop();
  }
  return open;
}

/**
 * @param {Token} token
 * @param {number} caret
 * @param {Suggestion[]} candidates
 * @returns {Completion}
 */
function matching({ text, start }, caret, candidates) {
  const prefix = text
    .slice(0, caret - start)
    .replace(/^["']/, "")
    .toLowerCase();
  // An unclosed quote extends over text that must stay.
  const end = /^[\w.-]*["']?$/.test(text.slice(caret - start)) ? start + text.length : caret;
  // After a complete word, Enter must start a new line.
  const isComplete = candidates.some((one) => one.text === text || one.label.toLowerCase() === text.toLowerCase());
  const suggestions = isComplete ? [] : candidates.filter(({ label }) => label.toLowerCase().startsWith(prefix));
  return { start, end, suggestions: suggestions.slice(0, SUGGESTIONS_MAX) };
}
