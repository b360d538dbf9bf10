import assert from "node:assert/strict";
import { test } from "node:test";

import { compareNumbers, jsonNumber, numberProblem } from "../assets/js/core/decimal.js";
import { changeType, itemToTree, treeToItem } from "../assets/js/core/item-tree.js";
import { parseJson, writeJson } from "../assets/js/core/json.js";
import { fromPlain, fromText, toPlain } from "../assets/js/core/plain.js";
import { checkItem, checkValue, identity, itemSize } from "../assets/js/core/values.js";

const BIG = "9".repeat(38);

test("numbers are ordered by all their digits", () => {
  const ordered = [`-${BIG}`, "-10", "-9.5", "-1e-130", "0", ".001", "2", "10", "1.1E1", `${BIG.slice(1)}8`, BIG];
  assert.deepEqual(ordered.toReversed().sort(compareNumbers), ordered);
  assert.equal(compareNumbers("1.50", "+15e-1"), 0);
});

test("numbers end where DynamoDB's do", () => {
  for (const text of [BIG, `${BIG}000`, "9.9e125", "1e-130", "-0"]) assert.equal(numberProblem(text), undefined, text);
  for (const text of [`${BIG}1`, "1e126", "9e-131", "", ".", "1e", "NaN", "0x10", "1,5"])
    assert.ok(numberProblem(text), text);
  assert.deepEqual(["+1", ".5", "-.5", "1.", "007", "0", "1.e3"].map(jsonNumber), [
    "1",
    "0.5",
    "-0.5",
    "1",
    "7",
    "0",
    "1e3",
  ]);
});

test("JSON keeps its digits and odd names", () => {
  const text = `{"__proto__":[${BIG},-0.10,1e400,"a\\"\\\\",null,true,{}]}`;
  assert.equal(writeJson(parseJson(text)), text);
  assert.equal(writeJson(parseJson('{"a":[1,{}]}'), "  "), JSON.stringify({ a: [1, {}] }, null, 2));
});

test("an error in JSON names its place", () => {
  assert.throws(() => parseJson('{\n"a": 1,\n}'), /Line 3, column 1: expected a name/);
  assert.throws(() => parseJson('{"a":1,"a":2}'), /appears twice/);
  assert.throws(() => parseJson("[".repeat(100_000)), /nested too deeply/);
  for (const text of ["", '"a', "01", "[1 2]", "{'a':1}", '"\\x"'])
    assert.throws(() => parseJson(text), SyntaxError, text);
});

test("sets and binary values survive an edit as plain JSON", () => {
  const former = { M: { set: { NS: ["1"] }, list: { L: [{ B: "AQ==" }, { S: "text" }, { SS: ["a"] }] } } };
  assert.deepEqual(fromPlain(toPlain(former), former), former);
  assert.deepEqual(fromPlain(parseJson('{"set":[1,2],"list":["text",["a"]]}'), former), {
    M: { set: { NS: ["1", "2"] }, list: { L: [{ S: "text" }, { SS: ["a"] }] } },
  });
  assert.deepEqual(fromPlain(parseJson('[1,"a"]'), { NS: ["1"] }), { L: [{ N: "1" }, { S: "a" }] });
});

test("what DynamoDB would refuse is refused with its path", () => {
  const check = (value, message) => assert.throws(() => checkValue(value, "a"), message);
  check({ M: { b: { L: [{ N: "x" }] } } }, /a\.b\[0\]: “x” is not a number/);
  check({ NS: ["1", "1.0"] }, /a value twice/);
  check({ SS: [] }, /cannot be empty/);
  check({ B: "abc" }, /not base64/);
  check({ S: "a", N: "1" }, /needs its type/);
  assert.throws(() => fromText("SS", "[1]", "a"), /not of type SS/);
  const keys = [{ name: "constructor", type: "S" }];
  assert.throws(() => checkItem({}, keys), /is missing/);
  assert.throws(() => checkItem({ constructor: { N: "1" } }, keys), /must be a String/);
  assert.throws(() => checkItem({ constructor: { S: "x".repeat(400 * 1024) } }, keys), /400 KiB/);
});

test("equality ignores the order of sets and maps, and not that of lists", () => {
  assert.equal(
    identity({ M: { a: { NS: ["1", "2"] }, b: { NULL: true } } }),
    identity({ M: { b: { NULL: true }, a: { NS: ["2.0", "1"] } } }),
  );
  assert.notEqual(identity({ L: [{ S: "a" }, { S: "b" }] }), identity({ L: [{ S: "b" }, { S: "a" }] }));
  assert.equal(itemSize({ ß: { S: "a€😀" }, b: { B: "AQI=" } }), 13);
});

test("the form refuses a name that appears twice, and keeps a text that becomes a set", () => {
  const tree = itemToTree({ a: { S: "x" }, b: { N: "1" } }, []);
  changeType(tree.children[0], "SS");
  assert.deepEqual(treeToItem(tree), { a: { SS: ["x"] }, b: { N: "1" } });
  tree.children[1].name = "a";
  assert.throws(() => treeToItem(tree), /appears twice/);
});
