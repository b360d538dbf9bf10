// @ts-check
// Starts an export to a bucket, or an import from one.

import { describeFully } from "../api/tables.js";
import { FieldError } from "../core/field-error.js";
import { tableLink } from "../core/routes.js";
import { checkTable, emptyTable } from "../core/table.js";
import { createTableInput } from "../core/table-calls.js";
import { field, select, textInput } from "../ui/controls.js";
import { h, region } from "../ui/dom.js";
import { errorNotice, notice, toast } from "../ui/states.js";
import { callDialog } from "./change.js";
import { keyFields } from "./fields.js";

const FORMATS = { DYNAMODB_JSON: "DynamoDB JSON", ION: "Ion", CSV: "CSV" };
const COMPRESSIONS = { NONE: "None", GZIP: "gzip", ZSTD: "zstd" };

/**
 * @param {import("../app.js").Page} page
 * @param {string[]} tableNames The tables to choose from.
 * @param {() => void} onDone
 */
export function exportToBucket({ client, signal }, tableNames, onDone) {
  if (tableNames.length === 0) return toast("There is no table to export.");
  const model = { name: tableNames[0], bucket: "", prefix: "", format: "DYNAMODB_JSON" };
  let source;
  const problem = region("div.slot", () =>
    source instanceof Error
      ? errorNotice(source)
      : source?.recovery?.PointInTimeRecoveryStatus === "DISABLED" &&
        notice(
          "warn",
          "An export needs point-in-time recovery. ",
          h("a", { href: tableLink(model.name, "backups") }, "Turn it on"),
        ),
  );
  const describe = async () => {
    const { name } = model;
    source = undefined;
    const found = await describeFully(client, name, signal).catch((error) => error);
    if (name !== model.name) return;
    source = found;
    problem.redraw();
  };
  const calls = () => {
    const S3Bucket = checkedBucket(model);
    if (!source?.description) throw source ?? new Error("The table's description is still loading.");
    const input = {
      TableArn: source.description.TableArn,
      S3Bucket,
      ...(model.prefix && { S3Prefix: model.prefix }),
      ExportFormat: model.format,
    };
    return [{ operation: "ExportTableToPointInTime", input }];
  };
  const fields = [
    h(
      "div.fields",
      field(
        "Table",
        select(
          model,
          "name",
          tableNames.map((name) => [name, name]),
          describe,
        ),
      ),
      field(
        "Format",
        select(
          model,
          "format",
          Object.entries(FORMATS).filter(([format]) => format !== "CSV"),
        ),
      ),
    ),
    problem,
    bucketFields(model, "The files go below this prefix."),
  ];
  describe();
  callDialog(client, {
    title: "Export to a bucket",
    fields,
    calls,
    action: "Export",
    done: "The export has begun.",
    onDone,
  });
}

/**
 * @param {import("../app.js").Page} page
 * @param {() => void} onDone
 */
export function importFromBucket({ client }, onDone) {
  const model = { bucket: "", prefix: "", format: "DYNAMODB_JSON", compression: "NONE" };
  const table = emptyTable();
  const calls = () => {
    const S3BucketSource = { S3Bucket: checkedBucket(model), ...(model.prefix && { S3KeyPrefix: model.prefix }) };
    checkTable(table);
    const input = {
      S3BucketSource,
      InputFormat: model.format,
      InputCompressionType: model.compression,
      TableCreationParameters: createTableInput(table),
    };
    return [{ operation: "ImportTable", input }];
  };
  const fields = [
    bucketFields(model, "The import reads all files with this prefix."),
    region("div.fields", (redraw) => [
      field(
        "Format",
        select(model, "format", Object.entries(FORMATS), redraw),
        model.format === "CSV" && "All attributes but the keys become strings.",
      ),
      field("Compression", select(model, "compression", Object.entries(COMPRESSIONS)), "Exports use gzip."),
    ]),
    field("Name of the new table", textInput(table, "name"), "It has on-demand capacity. You can add indexes later."),
    keyFields(table),
  ];
  callDialog(client, {
    title: "Import from a bucket",
    fields,
    calls,
    action: "Import",
    done: "The import has begun.",
    onDone,
  });
}

const bucketFields = (model, prefixHint) =>
  h(
    "div.fields",
    field("Bucket", textInput(model, "bucket"), "On the same service as the backup store."),
    field("Prefix", textInput(model, "prefix", { placeholder: "Optional" }), prefixHint),
  );

function checkedBucket(model) {
  const bucket = model.bucket.trim();
  if (bucket === "" || bucket.includes("/"))
    throw new FieldError(model, "bucket", "Enter the bucket's name, without s3:// or a path.");
  return bucket;
}
