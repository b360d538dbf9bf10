// @ts-check
// Tokens for highlighting and completion. The text may be incomplete, and the tokens always add up to it.

/**
 * @typedef {object} Token
 * @property {string} kind `comment`, `string`, `name`, `number`, `keyword`, `word`, `space` or `symbol`.
 * @property {string} text
 * @property {number} start
 */

export const KEYWORDS = [
  ..."SELECT FROM WHERE ORDER BY ASC DESC INSERT INTO VALUE UPDATE SET REMOVE DELETE RETURNING".split(" "),
  ..."ALL MODIFIED OLD NEW AND OR NOT BETWEEN IN IS MISSING NULL TRUE FALSE EXISTS".split(" "),
  ..."attribute_type begins_with contains size list_append set_add set_delete".split(" "),
];

const COMMON = { number: /-?\d+(?:\.\d*)?(?:e[+-]?\d+)?/, word: /\w+/, space: /\s+/, symbol: /[^]/ };

export const partiqlTokens = tokenizer({
  comment: /--.*|\/\*[^]*?(?:\*\/|$)/,
  string: /'(?:[^']|'')*'?/,
  name: /"(?:[^"\n]|"")*"?/,
  keyword: new RegExp(`(?:${KEYWORDS.join("|")})\\b`),
  ...COMMON,
});

export const jsonTokens = tokenizer({
  name: /"(?:[^"\\\n]|\\.)*"(?=\s*:)/,
  string: /"(?:[^"\\\n]|\\.)*"?/,
  keyword: /(?:true|false|null)\b/,
  ...COMMON,
});

/**
 * @param {Record<string, RegExp>} patterns By kind, without capture groups. The first match wins.
 * @returns {(text: string) => Token[]}
 */
function tokenizer(patterns) {
  const kinds = Object.keys(patterns);
  const any = new RegExp(kinds.map((kind) => `(${patterns[kind].source})`).join("|"), "giu");
  return (text) =>
    Array.from(text.matchAll(any), (match) => ({
      kind: kinds[match.indexOf(match[0], 1) - 1],
      text: match[0],
      start: match.index,
    }));
}
