// Items from CSV, by the rules of docs/reference/item-files.md.

import { lineFinder, nextLine } from "./file-text.js";
import { plural, quoted } from "./format.js";
import { unescapeFormulas } from "./item-export.js";
import { fromText } from "./plain.js";

/** A space comes last, because it also stands in titles and names. */
export const SEPARATORS = [",", ";", "\t", "|", ":", " "];

const TITLE_LINES_MAX = 50;

/**
 * Returns the `columns`, the `separator`, and `rows` of `{line, read}`, where `read` gives the item or throws.
 * `skipped` has the line numbers of titles and repeated headers.
 * `options.types` is a Map from the name of a column to its type. Other columns are strings.
 */
export function readCsv(text, keys, options) {
  const unguard = (cell) => (options.dropsApostrophes ? unescapeFormulas(cell) : cell);
  const nameOf = (cell) => {
    const name = unguard(cell.replace(/^\ufeff/, ""));
    return keys.some((key) => key.name === name) ? name : name.trim();
  };
  const header = findHeader(text, keys, options.separator ? [options.separator] : SEPARATORS, nameOf);
  const { names, separator } = header;
  const twice = names.find((name, position) => name !== "" && names.indexOf(name) !== position);
  if (twice) throw new Error(`Two columns have the name ${quoted(twice)}.`);

  const toItem = ({ cells, problem }) => {
    if (problem) throw new Error(problem);
    const counts = () => `The row has ${plural(cells.length, "value")} for ${plural(names.length, "column")}.`;
    if (cells.slice(names.length).some(Boolean)) throw new Error(`${counts()} A value with a separator needs quotes.`);
    if (cells.length <= names.findLastIndex(Boolean) && !options.acceptsShortRows) throw new Error(counts());
    const filled = cells.map((cell, position) => [names[position], cell]).filter(([, cell]) => cell !== "");
    if (filled.some(([name]) => name === "")) throw new Error("A value is in a column without a name.");
    return Object.fromEntries(
      filled.map(([name, cell]) => [name, fromText(options.types.get(name) ?? "S", unguard(cell), name)]),
    );
  };

  const lineAt = lineFinder(text);
  const rows = [];
  const skipped = [];
  const isFilled = (cell = "") => cell.trim() !== "";
  // The slice keeps an open quote in a title from swallowing the header.
  for (const { start, cells, problem } of records(text.slice(0, header.start), 0, separator)) {
    const hasKey = cells.length === names.length && keys.every(({ name }) => isFilled(cells[names.indexOf(name)]));
    const isSeparatorHint = start === 0 && /^"?sep=/i.test(text);
    if (!isSeparatorHint && (problem || hasKey || cells.filter(isFilled).length > 1)) {
      const misplaced = `The row is above the header, which is line ${lineAt(header.start)}. Put the header first.`;
      rows.push({ line: lineAt(start), read: () => toItem({ problem: misplaced }) });
    } else skipped.push(lineAt(start));
  }
  for (const record of records(text, header.end, separator)) {
    const isHeader =
      record.cells.length === names.length && record.cells.every((cell, column) => nameOf(cell) === names[column]);
    if (isHeader && !record.problem) skipped.push(lineAt(record.start));
    else rows.push({ line: lineAt(record.start), read: () => toItem(record) });
  }
  return { columns: names.filter(Boolean), separator, rows, skipped };
}

/** Omits blank records. */
function* records(text, from, separator) {
  for (let start = from; start < text.length;) {
    const record = readRecord(text, start, separator);
    if (record.problem || record.cells.some((cell) => cell.trim() !== "")) yield { ...record, start };
    start = record.end;
  }
}

/** The names are on the first line that has the table's key. */
function findHeader(text, keys, separators, nameOf) {
  for (let line = 0, position = 0; line < TITLE_LINES_MAX && position < text.length; line += 1) {
    for (const separator of separators) {
      const { cells, end, problem } = readRecord(text, position, separator);
      const names = cells.map(nameOf);
      // A title such as "Orders by id" has the key among its words, too.
      const isTitle = separators.length > 1 && " :".includes(separator) && hasBetterHeader(text, end, keys, nameOf);
      if (!problem && keys.every(({ name }) => names.includes(name)) && !isTitle)
        return { names, separator, start: position, end };
    }
    position = nextLine(text, position);
  }
  const wanted = keys.map(({ name }) => quoted(name)).join(" and ");
  const first = text
    .trimStart()
    .slice(0, 200)
    .split(/[\r\n]/)[0];
  throw new Error(
    `No line names the key columns ${wanted}. Names are case-sensitive. The file begins with ${quoted(first)}.`,
  );
}

function hasBetterHeader(text, start, keys, nameOf) {
  const lines = text.slice(start, start + 8192).split(/[\r\n]+/, TITLE_LINES_MAX);
  return lines.some((line) =>
    SEPARATORS.slice(0, 4).some((separator) => {
      const names = readRecord(line, 0, separator).cells.map(nameOf);
      return keys.every(({ name }) => names.includes(name));
    }),
  );
}

/** A record with a broken quote ends with its first line, so that the rows behind it are still read. */
function readRecord(text, start, separator) {
  const cells = [];
  const broken = (problem) => ({ cells, problem, end: nextLine(text, start) });
  const endsCell = (position) => position >= text.length || [separator, "\r", "\n"].includes(text[position]);
  const skipSpaces = (from) => {
    let position = from;
    while (separator !== " " && text[position] === " ") position += 1;
    return position;
  };
  for (let position = start; ; position += 1) {
    const open = skipSpaces(position);
    if (text[open] === '"') {
      let close = text.indexOf('"', open + 1);
      while (close >= 0 && text[close + 1] === '"') close = text.indexOf('"', close + 2);
      if (close < 0) return broken("A quote is not closed.");
      cells.push(text.slice(open + 1, close).replaceAll('""', '"'));
      position = skipSpaces(close + 1);
      if (!endsCell(position)) return broken("Text follows a closing quote. A quote inside a value is written twice.");
    } else {
      const first = position;
      while (!endsCell(position)) position += 1;
      cells.push(text.slice(first, position));
    }
    if (text[position] !== separator) return { cells, end: nextLine(text, position) };
  }
}
