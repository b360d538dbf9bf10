// Puts the items of a file into a table, after showing what it has understood.

import { inParallel, writeBatches } from "../api/writing.js";
import { SEPARATORS } from "../core/csv-import.js";
import { FILE_BYTES_MAX, fileText } from "../core/file-text.js";
import { count, plural, shorten, size } from "../core/format.js";
import { defaultImportOptions, planImport } from "../core/item-import.js";
import { keysOf } from "../core/table.js";
import { columnsOf } from "../core/values.js";
import { createCall } from "../core/write-call.js";
import { checkbox, choice, field, select } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h, refill } from "../ui/dom.js";
import { dataTable } from "../ui/parts.js";
import { withProgress } from "../ui/progress.js";
import { errorNotice, notice } from "../ui/states.js";
import { grid } from "./grid.js";

const PREVIEW_ROWS = 5;
const LISTED_PROBLEMS_MAX = 100;
const COLUMN_TYPES = [
  ["S", "String"],
  ["N", "Number"],
  ["BOOL", "Boolean"],
  ["B", "Binary"],
  ["JSON", "JSON"],
  ["SS", "String set"],
  ["NS", "Number set"],
];

export function importItems({ client, table, onEnd }) {
  const options = { ...defaultImportOptions(), encoding: "", existing: "keep" };
  const outcome = h("div.stack");
  const status = h("span.muted", { role: "status" });
  let plan;
  let newest;

  const readFile = async () => {
    const [file] = picker.files;
    if (!file) return undefined;
    if (file.size > FILE_BYTES_MAX)
      throw new Error(
        `The file has ${size(file.size)}, but the console imports at most ${size(FILE_BYTES_MAX)}. Use stator import.`,
      );
    return planImport(await fileText(new Uint8Array(await file.arrayBuffer()), options.encoding), table, options);
  };
  const preview = async () => {
    const attempt = (newest = Symbol());
    plan = undefined;
    status.textContent = "Reading the file…";
    const result = await readFile().catch((error) => error);
    if (attempt !== newest) return;
    status.textContent = "";
    if (result instanceof Error) refill(outcome, errorNotice(result));
    else {
      plan = result;
      refill(outcome, plan && planView(plan, table, options, preview));
    }
  };
  const picker = h("input", { type: "file", onchange: preview });
  const separators = SEPARATORS.map((separator) => [separator, { "\t": "Tab", " ": "Space" }[separator] ?? separator]);
  const body = [
    field("File", picker, "CSV, JSON or DynamoDB JSON, also compressed with gzip."),
    h(
      "div.fields",
      field(
        "Format",
        select(
          options,
          "format",
          [
            ["", "Detect"],
            ["csv", "CSV"],
            ["json", "JSON"],
          ],
          preview,
        ),
      ),
      field(
        "Encoding",
        select(
          options,
          "encoding",
          [
            ["", "UTF-8 or UTF-16"],
            ["windows-1252", "Windows-1252"],
          ],
          preview,
        ),
      ),
      field("CSV separator", select(options, "separator", [["", "Detect"], ...separators], preview)),
    ),
    h(
      "div.row",
      "If the table has an item with the same key:",
      choice("Existing items", options, "existing", [
        ["keep", "Keep it"],
        ["replace", "Replace it"],
      ]),
    ),
    outcome,
  ];
  const onSubmit = () => {
    if (status.textContent) throw new Error("The file is still being read.");
    if (!plan?.rows.length)
      throw new Error(picker.files.length > 0 ? "The file has no items that can be imported." : "Choose a file.");
    const work = (progress) => write(client, table, plan, options.existing === "keep", progress);
    withProgress({
      title: "Importing items",
      total: plan.rows.length,
      summary: (done) => `Imported ${plural(done, "item")}.`,
      work,
      onEnd,
    });
  };
  openDialog({ title: `Import into ${table.name}`, kind: "wide", body, extras: status, action: "Import", onSubmit });
}

function planView({ format, columns, rows, badRows, skipped, repeated }, table, options, preview) {
  const items = rows.slice(0, PREVIEW_ROWS).map(({ item }) => item);
  const keys = keysOf(table);
  const typeField = (name) => {
    const column = { type: options.types.get(name) ?? "S" };
    const retype = () => {
      options.types.set(name, column.type);
      preview();
    };
    return field(name, select(column, "type", COLUMN_TYPES, retype));
  };
  return [
    notice(
      badRows.length > 0 ? "warn" : "info",
      `${format}: ${plural(rows.length, "item")} to import.`,
      badRows.length > 0 && ` ${plural(badRows.length, "row")} will be left out.`,
      repeated > 0 && ` ${plural(repeated, "row has", "rows have")} the key of a later row, which takes precedence.`,
      skipped.length > 0 &&
        ` Skipped as a title or repeated header: ${skipped.length === 1 ? "line" : "lines"} ${shorten(skipped.join(", "), 80)}.`,
    ),
    problemList(badRows),
    items.length > 0 && h("div.card", grid({ items, columns: columnsOf(items, keys).slice(0, 50), keys })),
    columns && [
      columns.length > 0 && [h("h3", "Types of the columns"), h("div.fields.small", columns.map(typeField))],
      checkbox("Accept rows with fewer values than columns", options, "acceptsShortRows", preview),
      checkbox(
        "Remove the apostrophes that an export for spreadsheets has added",
        options,
        "dropsApostrophes",
        preview,
      ),
    ],
  ];
}

function problemList(badRows) {
  if (badRows.length === 0) return undefined;
  const listed = badRows
    .slice(0, LISTED_PROBLEMS_MAX)
    .map(({ line, problem }) => [String(line), h("span.wrapped", problem)]);
  const more = badRows.length - listed.length;
  return h(
    "div.card.bad-rows",
    dataTable(["Line", "Why it is left out"], listed),
    more > 0 && h("footer.muted", `and ${count(more)} more`),
  );
}

/** Returns what there is to say beside the count. */
async function write(client, table, { rows, badRows }, keepsExisting, { signal, advance }) {
  const problems = [...badRows];
  const onRefused = (position, error) => problems.push({ line: rows[position].line, problem: error.message });
  let kept = 0;
  const putNew = async (position) => {
    const { operation, input } = createCall(table, rows[position].item);
    try {
      await client.callPatiently(operation, input, signal);
      advance(1);
    } catch (error) {
      if (error.code === "ConditionalCheckFailedException") kept += 1;
      else if (error.code === "ValidationException") onRefused(position, error);
      else throw error;
      advance(0, 1);
    }
  };
  if (keepsExisting) await inParallel([...rows.keys()], putNew, signal);
  else
    await writeBatches(
      client,
      table.name,
      rows.map(({ item }) => ({ PutRequest: { Item: item } })),
      { signal, onWritten: advance, onRefused },
    );
  if (kept === 0 && problems.length === 0) return undefined;
  return [
    kept > 0 && h("p", `Kept ${plural(kept, "item")} that the table already had.`),
    problemList(problems.sort((left, right) => left.line - right.line)),
  ];
}
