// Items as the text of a file, as `stator export` writes them (docs/reference/item-files.md).

import { writeJson } from "./json.js";
import { plainItem, toText } from "./plain.js";
import { attribute } from "./values.js";

// A spreadsheet that splits at semicolons or tabs can begin a cell inside a quoted value.
// A formula behind apostrophes gets one more, so that unescaping is exact.
const escapeFormulas = (text) => text.replace(/^(?='*[=+\-@\t\r])|(?<=[;\t\r\n])(?=['"]*[=+\-@])/g, "'");

export const unescapeFormulas = (text) => text.replace(/^'(?='*[=+\-@\t\r])|(?<=[;\t\r\n])'(?=['"]*[=+\-@])/g, "");

export const EXPORT_FORMATS = {
  typed: {
    label: "DynamoDB JSON",
    note: "One item a line. The only format that keeps every type.",
    extension: "ddb.json",
    write: (items) => items.map((Item) => `${JSON.stringify({ Item })}\n`).join(""),
  },
  plain: {
    label: "JSON",
    note: "Sets become lists, and binary values base64.",
    extension: "json",
    write: (items) => `${writeJson(items.map(plainItem), "  ")}\n`,
  },
  spreadsheet: {
    label: "CSV for spreadsheets",
    note: "A text that would run as a formula gets an apostrophe in front.",
    extension: "csv",
    write: (items, columns) => `\ufeff${csv(items, columns, escapeFormulas)}`,
  },
  csv: {
    label: "CSV for programs",
    note: "Strings are left unchanged.",
    extension: "csv",
    write: (items, columns) => csv(items, columns, (text) => text),
  },
};

function csv(items, columns, guard) {
  const cell = (value) => {
    if (!value) return "";
    return "N" in value ? toText(value) : guard(toText(value));
  };
  // Some spreadsheets also cut at semicolons and tabs, and a formula could begin behind one.
  const quote = (text) => (/[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  const rows = [columns.map(guard), ...items.map((item) => columns.map((name) => cell(attribute(item, name))))];
  return rows.map((row) => `${row.map(quote).join(",")}\n`).join("");
}
