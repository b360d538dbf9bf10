import assert from "node:assert/strict";
import { test } from "node:test";

import { objectName, tableManifest } from "../assets/js/core/manifest.js";
import { asPath, Placeholders } from "../assets/js/core/placeholders.js";
import { emptyCondition, emptyForm, formFromLink, readCall } from "../assets/js/core/read-call.js";
import { parseRoute, tableLink } from "../assets/js/core/routes.js";
import { javascriptCode, pythonCode } from "../assets/js/core/snippets.js";
import { parameterCount, remember, splitStatements } from "../assets/js/core/statements.js";
import { checkTable, emptyIndex, emptyTable } from "../assets/js/core/table.js";

const table = { ...emptyTable(), name: "orders", partitionKey: { name: "id", type: "N" } };

test("a path leads into maps and lists, unless it is in quotes", () => {
  const check = (text, expression, names) => {
    const placeholders = new Placeholders();
    assert.equal(placeholders.path(text), expression);
    assert.deepEqual(Object.values(placeholders.members().ExpressionAttributeNames), names);
  };
  check("a.b[1][2].a", "#n0.#n1[1][2].#n0", ["a", "b"]);
  check("a[x]", "#n0", ["a[x]"]);
  check("a.", "#n0", ["a."]);
  for (const name of ["a.b", 'say "x"', "a[0]", "size"]) check(asPath(name), "#n0", [name]);
});

test("a projection has the key, and filters are joined as chosen", () => {
  const filters = [
    { ...emptyCondition(), path: "a", operator: "missing" },
    emptyCondition(),
    { ...emptyCondition(), path: "b" },
  ];
  assert.deepEqual(readCall(table, { ...emptyForm(), filters, join: "OR", attributes: '"x,y", id' }).input, {
    TableName: "orders",
    FilterExpression: "attribute_not_exists(#n0) OR #n1 = :v0",
    ProjectionExpression: "#n2, #n3",
    ExpressionAttributeNames: { "#n0": "a", "#n1": "b", "#n2": "id", "#n3": "x,y" },
    ExpressionAttributeValues: { ":v0": { S: "" } },
  });
});

test("a link can ask for nothing but a read", () => {
  const form = { ...emptyForm(), operation: "Query", partition: "?&#/%" };
  assert.deepEqual(
    formFromLink(parseRoute(tableLink("a", "items", { read: JSON.stringify(form) })).parameters.get("read"), table),
    form,
  );
  for (const text of [
    null,
    "{",
    '{"operation":"DeleteTable"}',
    '{"index":"none"}',
    '{"filters":{}}',
    '{"join":") OR ("}',
    '{"partition":1}',
  ]) {
    assert.deepEqual(formFromLink(text, table), emptyForm(), text);
  }
});

test("mistakes in a table's settings are named", () => {
  const check = (change, message) => assert.throws(() => checkTable({ ...table, ...change }), message);
  const index = { ...emptyIndex(), name: "index", partitionKey: { name: "id", type: "S" } };
  check({ name: "a b" }, /3 to 255/);
  check({ indexes: [index] }, /same type/);
  check({ indexes: [{ ...index, kind: "local" }] }, /table with a sort key/);
  check({ billingMode: "PROVISIONED", capacity: { read: NaN, write: 1 } }, /positive integers/);
  check({ recoveryDays: 36 }, /1 to 35/);
});

test("a manifest quotes what YAML would misread, and its name suits Kubernetes", () => {
  assert.match(tableManifest(table), /attributeType: "N"/);
  assert.match(tableManifest({ ...table, ttlAttribute: "a\u2028b: c" }), /attributeName: "a\\u2028b: c"/);
  const names = ["orders", "Orders", "or_ders", "or.ders", "___", "x".repeat(255)].map(objectName);
  assert.equal(new Set(names).size, names.length);
  for (const name of names) assert.match(name, /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/);
});

test("code has binary values as bytes, and odd names as they are", async () => {
  const input = JSON.parse('{"Item":{"B":{"B":"AQ=="},"BS":{"S":"`${x}\\""},"__proto__":{"BS":["Ag=="]}}}');
  const [calls, target] = [[{ operation: "PutItem", input }], { endpoint: "http://a", region: "b" }];
  assert.match(pythonCode(calls, target), /"B": \{"B": base64.b64decode\("AQ=="\)\}/);
  const fake = "export let sent; const console = { log() {} }; class DynamoDB { putItem(input) { sent = input; } }";
  const { sent } = await import(
    `data:text/javascript,${encodeURIComponent(javascriptCode(calls, target).replace(/^import.*/, fake))}`
  );
  assert.deepEqual(Object.entries(sent.Item), [
    ["B", { B: Buffer.of(1) }],
    ["BS", input.Item.BS],
    ["__proto__", { BS: [Buffer.of(2)] }],
  ]);
});

test("statements end at semicolons outside of strings and comments", () => {
  assert.deepEqual(splitStatements(`a 'x;''--' "y;"; -- it's;\n b /* ; */;;`), [`a 'x;''--' "y;"`, "b"]);
  assert.equal(parameterCount(`a = ? AND "?" = '?'`), 1);
});

test("the history is bounded, and keeps what is pinned", () => {
  let history = [{ text: "kept", isPinned: true }];
  for (let number = 0; number < 300; number += 1) history = remember(history, { text: `${number % 150}` });
  assert.deepEqual([history.length, history[0].text, history.at(-1).text], [101, "149", "kept"]);
});
