import assert from "node:assert/strict";
import { test } from "node:test";

import { completeJson, completePartiql, statementSource } from "../assets/js/core/completion.js";
import { keyFromParameters, keyParameters } from "../assets/js/core/item-link.js";
import { lineEndingRestorer } from "../assets/js/core/line-endings.js";
import { parseRoute, tableLink } from "../assets/js/core/routes.js";
import { jsonTokens, partiqlTokens } from "../assets/js/core/syntax.js";

/** A bar marks the caret. */
const atCaret = (marked) => [marked.replace("|", ""), marked.indexOf("|")];

function completed(complete, marked, ...context) {
  const [text, caret] = atCaret(marked);
  const { start, end, suggestions } = complete(text, caret, ...context);
  return suggestions[0] && text.slice(0, start) + suggestions[0].text + text.slice(end);
}

test("an edit keeps the line endings that it does not touch", () => {
  const edit = (original, ...steps) => {
    const restore = lineEndingRestorer(original);
    return steps.map((step) => restore(...atCaret(step))).at(-1);
  };
  assert.equal(edit("a\r\nb\rc\n", "a\nbx|\nc\n"), "a\r\nbx\rc\n");
  assert.equal(edit("a\r\n\rb", "a|\nb"), "a\rb");
  assert.equal(edit("a\r\n\rb", "a\n|b"), "a\r\nb");
  assert.equal(edit("a\r\nb", "a\nb\n|"), "a\r\nb\r\n");
  assert.equal(edit("a\rb\r\n", "\n|a\nb\n"), "\na\rb\r\n");
  assert.equal(edit("a\rb\nc", "a\n|\nc", "a\nx|\nc"), "a\rx\nc");
});

test("tokens add up to the text, wherever it ends", () => {
  const text = `select "a""b", 'it''s 😀' -- x\n/* y */ {"k\\"": [-1.5e3, null]}`;
  for (const tokenize of [partiqlTokens, jsonTokens]) {
    for (let end = 0; end <= text.length; end += 1) {
      const part = text.slice(0, end);
      assert.equal(
        tokenize(part)
          .map((token) => token.text)
          .join(""),
        part,
      );
    }
  }
});

test("PartiQL completes what fits the position", () => {
  const names = { tables: ["my-orders"], indexes: ["by-city"], attributes: ["city", 'q"uote', "index"] };
  const cases = [
    ["sel|", "SELECT"],
    ["SELECT * FROM m|", 'SELECT * FROM "my-orders"'],
    ['SELECT * FROM "my-|x" WHERE', 'SELECT * FROM "my-orders" WHERE'],
    ['SELECT * FROM "t".|', 'SELECT * FROM "t"."by-city"'],
    ['SELECT "c| FROM "t"', 'SELECT "city" FROM "t"'],
    ["WHERE q|", 'WHERE "q""uote"'],
    ["VALUE {'a': 1, 'c|}", "VALUE {'a': 1, 'city'}"],
    ...["WHERE a = 'c|", "VALUE {'a': ['b', 'c|", "-- c|", "WHERE a in|", 'WHERE "city"|'].map((text) => [text]),
  ];
  for (const [text, expected] of cases) assert.equal(completed(completePartiql, text, names), expected, text);
  assert.deepEqual(statementSource(...atCaret('UPDATE a; SELECT "from", | FROM "b.c"."d"')), {
    table: "b.c",
    index: "d",
  });
  assert.deepEqual(statementSource(...atCaret("SELECT |; UPDATE a")), {});
});

test("JSON completes attributes, types and literals", () => {
  const complete = (text, isTyped) => completed(completeJson, text, ["city"], isTyped);
  assert.equal(complete('{"a": [1], "c|}'), '{"a": [1], "city": }');
  assert.equal(complete('{"c|": 1}'), '{"city": 1}');
  assert.equal(complete('{"a": t|'), '{"a": true');
  assert.equal(complete('{"a": {"L": [{"bo|', true), '{"a": {"L": [{"BOOL": ');
  for (const text of ['{"a": "c|', '{"a": {"M": {"bo|']) assert.equal(complete(text, true), undefined);
});

test("a link keeps keys of every type", () => {
  const keys = [
    { name: "a", type: "B" },
    { name: "b", type: "N" },
  ];
  const key = { a: { B: "+/8=" }, b: { N: `-${"1".repeat(38)}` } };
  const read = (hash) => keyFromParameters(parseRoute(hash).parameters, keys);
  assert.deepEqual(read(tableLink("t", "items", keyParameters(key, keys))), key);
  assert.equal(read(tableLink("t")), undefined);
  assert.throws(() => read("#/?sk=1"), /no value for the key a/);
});
