// What an import of a text would put into a table, and what it would leave out.

import { readCsv } from "./csv-import.js";
import { readJson } from "./json-import.js";
import { indexKeysOf, keysOf } from "./table.js";
import { checkItem, keyIdentity } from "./values.js";

export const defaultImportOptions = () => ({
  format: "",
  separator: "",
  acceptsShortRows: false,
  dropsApostrophes: false,
  types: new Map(),
});

/**
 * Returns `rows` of `{line, item}` and `badRows` of `{line, problem}`. Of rows with the same key the last one counts,
 * and `repeated` tells how many gave way. Throws if nothing can be read.
 */
export function planImport(text, table, options) {
  if (text.trim() === "") throw new Error("The file is empty.");
  if (text.startsWith("$ion_1_0")) throw new Error("This is an Ion file. Import it with stator import.");
  const [keys, indexKeys] = [keysOf(table), indexKeysOf(table)];
  const keyTypes = new Map([...keys, ...indexKeys].map(({ name, type }) => [name, type]));
  const isJson = options.format ? options.format === "json" : /^\s*(\{|\[\s*[{\]])/.test(text);
  const file = isJson
    ? readJson(text, table, keyTypes)
    : readCsv(text, keys, { ...options, types: new Map([...options.types, ...keyTypes]) });

  const byKey = new Map();
  const badRows = [];
  for (const { line, read } of file.rows) {
    try {
      const item = checkItem(read(), keys, indexKeys);
      byKey.set(keyIdentity(item, keys), { line, item });
    } catch (error) {
      badRows.push({ line, problem: error.message });
    }
  }
  return {
    format: isJson ? (file.isTyped ? "DynamoDB JSON" : "JSON") : "CSV",
    columns: file.columns?.filter((name) => !keyTypes.has(name)),
    rows: [...byKey.values()],
    badRows,
    skipped: file.skipped ?? [],
    repeated: file.rows.length - badRows.length - byKey.size,
  };
}
