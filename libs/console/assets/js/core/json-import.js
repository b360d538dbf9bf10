// Items from JSON, with or without types, in the shapes of docs/reference/item-files.md.

import { lineFinder, nextLine } from "./file-text.js";
import { isObject, JsonReader } from "./json.js";
import { fromPlain } from "./plain.js";
import { attribute, looksTyped, mapValues } from "./values.js";

/** Returns `isTyped`, and `rows` of `{line, read}`, where `read` gives the item or throws. */
export function readJson(text, table, keyTypes) {
  const reader = new JsonReader(text);
  const lineAt = lineFinder(text);
  const keyName = table.partitionKey.name;
  const found = [];
  while (!reader.isAtEnd()) {
    const start = reader.position;
    try {
      for (const entry of entries(reader.value(), table)) {
        found.push({ ...entry, line: lineAt(reader.starts.get(entry.json) ?? start) });
      }
    } catch (error) {
      const [first, last] = [lineAt(start), lineAt(reader.position)];
      const place = last === first ? "" : ` in line ${last}`;
      found.push({ line: first, problem: `Not JSON${place}: ${error.message}.` });
      reader.position = nextObject(text, start);
    }
  }

  // A key is never a map, so it tells the two kinds of JSON apart.
  const firstKey = found.map(({ json }) => isObject(json) && attribute(json, keyName)).find(Boolean);
  const isTyped = looksTyped(firstKey);
  const toItem = ({ json, problem }) => {
    if (problem) throw new Error(problem);
    if (!isObject(json)) throw new Error("An item must be a JSON object.");
    return isTyped ? json : mapValues(json, (value, name) => fromPlain(value, { [keyTypes.get(name) ?? "S"]: "" }));
  };
  return { isTyped, rows: found.map((entry) => ({ line: entry.line, read: () => toItem(entry) })) };
}

/** Takes the items out of what exports, the AWS CLI and BatchWriteItem put around them. */
function entries(json, table) {
  if (Array.isArray(json)) return json.flatMap((member) => entries(member, table));
  if (!isObject(json) || Object.hasOwn(json, table.partitionKey.name)) return [{ json }];
  if (json.DeleteRequest || (json.Keys && !json.NewImage))
    return [{ json, problem: "This record deletes an item. An import only puts items." }];
  const inner = json.Item ?? json.Items ?? json.NewImage ?? json.PutRequest ?? json.RequestItems;
  if (inner) return entries(inner, table);
  const lists = Object.values(json);
  const isBatch =
    lists.length > 0 && lists.every((list) => Array.isArray(list) && (list[0]?.PutRequest || list[0]?.DeleteRequest));
  if (!isBatch) return [{ json }];
  const own = lists.length === 1 ? lists[0] : attribute(json, table.name);
  return own
    ? entries(own, table)
    : [{ json, problem: `The file is for several tables, and none is called ${table.name}.` }];
}

/** After an error, reading goes on at the next line that begins with a brace. Indented ones are parts of an item. */
function nextObject(text, start) {
  let position = nextLine(text, start);
  while (position < text.length && text[position] !== "{") position = nextLine(text, position);
  return position;
}
