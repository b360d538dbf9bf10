import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { FILE_BYTES_MAX, fileText } from "../assets/js/core/file-text.js";
import { EXPORT_FORMATS } from "../assets/js/core/item-export.js";
import { defaultImportOptions, planImport } from "../assets/js/core/item-import.js";
import { emptyTable } from "../assets/js/core/table.js";

const table = { ...emptyTable(), name: "orders", partitionKey: { name: "id", type: "N" } };
const ITEMS = [
  { id: { N: "1" }, city: { S: "Köln" } },
  { id: { N: "2" }, city: { S: "Ulm" } },
];

const plan = (text, options) => planImport(text, table, { ...defaultImportOptions(), ...options });
const items = (text, options) => plan(text, options).rows.map(({ item }) => item);
const problems = (text, options) => plan(text, options).badRows.map(({ line, problem }) => `${line}: ${problem}`);

test("text is found in the encodings that people save", async () => {
  const text = "id,city\n1,Köln";
  const utf16 = (content) => Buffer.from(content, "utf16le");
  const files = [
    Buffer.from(`\ufeff${text}`),
    utf16(`\ufeff${text}`),
    utf16(`\ufeff${text}`).swap16(),
    utf16(text),
    utf16(text).swap16(),
    gzipSync(text),
  ];
  for (const file of files) assert.equal(await fileText(file), text);
  assert.equal(await fileText(Buffer.from(`${text}\0`)), `${text}\0`);
  await assert.rejects(fileText(Buffer.from(text, "latin1")), /Windows-1252/);
  assert.equal(await fileText(Buffer.from(text, "latin1"), "windows-1252"), text);
  await assert.rejects(fileText(Buffer.from("PK\x03\x04")), /Excel workbook/);
  await assert.rejects(fileText(gzipSync(Buffer.alloc(FILE_BYTES_MAX + 1))), /more than 32 MiB/);
});

test("CSV is read however it was saved", () => {
  const files = [
    "id,city\n1,Köln\n2,Ulm",
    "id;city\r\n1;Köln\r\n\r\n;\r\n2;Ulm\r\n",
    "city\tid\rKöln\t1\rUlm\t2",
    'sep=|\n"id"|"city"\n"1"|"Köln"\n2|Ulm',
    "Orders by id\n\n id , city ,\n1,Köln,\n2,Ulm",
    'id,city\n1, "Köln"\n\ufeffid,city\n2,Ulm',
    "id city\n1 Köln\n2 Ulm",
  ];
  for (const text of files) assert.deepEqual([items(text), problems(text)], [ITEMS, []], text);
});

test("a bad row of CSV is named, and the rows behind it are read", () => {
  const text = 'id,city\n1,"a\nb"\n"1,5",x\n3\n4,a,b\n,x\n5,"open\n6,fine';
  const expected = [/^4: .*comma/, /^5: .*1 value for 2/, /^6: .*3 values/, /^7: .*missing/, /^8: .*not closed/];
  assert.equal(problems(text).length, expected.length);
  problems(text).forEach((problem, position) => assert.match(problem, expected[position]));
  assert.deepEqual(
    items(text).map(({ city }) => city.S),
    ["a\nb", "fine"],
  );
  assert.deepEqual(items("id,city\n3", { acceptsShortRows: true }), [{ id: { N: "3" } }]);
  assert.throws(() => plan("name,city\na,b"), /“id”.*“name,city”/);
  assert.throws(() => plan("id,a,a\n1,2,3"), /Two columns/);
});

test("columns are strings unless the user says otherwise, and the last row of a key counts", () => {
  assert.deepEqual(items("id,zip\n1,007"), [{ id: { N: "1" }, zip: { S: "007" } }]);
  const types = new Map([
    ["ok", "BOOL"],
    ["tags", "SS"],
  ]);
  assert.deepEqual(items('id,ok,tags\n1,TRUE,"[""a""]"', { types }), [
    { id: { N: "1" }, ok: { BOOL: true }, tags: { SS: ["a"] } },
  ]);
  const { rows, repeated } = plan("id,city\n1,a\n1.0,b");
  assert.deepEqual([rows.map(({ line }) => line), repeated], [[3], 1]);
});

test("JSON is read in the shapes that tools write", () => {
  const lines = (wrap) => ITEMS.map((item) => JSON.stringify(wrap(item))).join("\r\n");
  const files = [
    lines((item) => item),
    lines((Item) => ({ Item })),
    lines((item) => ({ Items: [item], Count: 1 })),
    lines((NewImage) => ({ Keys: { id: NewImage.id }, NewImage })),
    JSON.stringify(ITEMS, null, 2),
    JSON.stringify({ other: [{ PutRequest: { Item: {} } }], orders: ITEMS.map((Item) => ({ PutRequest: { Item } })) }),
    '[{"id":1,"city":"Köln"},{"id":2,"city":"Ulm"}]',
  ];
  for (const text of files) assert.deepEqual([items(text), problems(text)], [ITEMS, []], text);
  assert.deepEqual(items('{"id":1,"Item":{"S":"a"}}'), [{ id: { N: "1" }, Item: { M: { S: { S: "a" } } } }]);
});

test("a bad line of JSON is named, and the lines behind it are read", () => {
  const text = '{"id":1}\n{"id":2,\n{"id":"3"}\n{"Keys":{"id":4}}\n{"id":5}';
  assert.deepEqual(
    plan(text).badRows.map(({ line }) => line),
    [2, 3, 4],
  );
  assert.deepEqual(items(text), [{ id: { N: "1" } }, { id: { N: "5" } }]);
});

test("what is exported is imported again", () => {
  const texts = ["=1+1", "'=a", '"', "a,b;c\r\nd", " a ", "a;=1", "\t'-1\n\"@a;'b"];
  const some = texts.map((S, position) => ({ id: { N: `-${"1".repeat(37)}${position}` }, "@a": { S } }));
  for (const [format, { write }] of Object.entries(EXPORT_FORMATS)) {
    assert.deepEqual(items(write(some, ["id", "@a"]), { dropsApostrophes: format === "spreadsheet" }), some, format);
  }
  assert.match(EXPORT_FORMATS.spreadsheet.write(some, ["id", "@a"]), /^\ufeffid,'@a\n-1+0,'=1\+1\n/);
});

test("every line of CSV is imported or reported", () => {
  const text = "Orders,\n17,Bonn\n2,Kiel,x\n\nid,city\n1,Köln\nid,city\n2,Ulm";
  assert.deepEqual(items(text), ITEMS);
  assert.deepEqual(
    problems(text),
    [1, 2, 3].map((line) => `${line}: The row is above the header, which is line 5. Put the header first.`),
  );
  assert.deepEqual(plan(text).skipped, [7]);
  assert.deepEqual(plan("Orders\nid,city\n1,Köln").skipped, [1]);
  assert.equal(problems("7\nid\n8").length, 1);
});

test("no formula begins behind a semicolon", () => {
  const file = EXPORT_FORMATS.spreadsheet.write([{ a: { S: "a;=1+1" }, b: { SS: [";@x"] } }], ["a", "b"]);
  assert.equal(file, `\ufeffa,b\n"a;'=1+1","["";'@x""]"\n`);
});
