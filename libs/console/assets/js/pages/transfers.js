// @ts-check
import { transferReader } from "../api/transfers.js";
import { count, dateTime, elapsed, size } from "../core/format.js";
import { writeJson } from "../core/json.js";
import { tableLink } from "../core/routes.js";
import { exportToBucket, importFromBucket } from "../tables/transfer-dialogs.js";
import { codeView } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { card, dataTable, muted, pageHeader, statusBadge } from "../ui/parts.js";
import { emptyState, errorNotice, polled } from "../ui/states.js";

const HEADINGS = ["Table", "Status", "Bucket and prefix", "Started", "Duration#", "Items#", "Size#", ""];
const POLL_SECONDS = 15;
/** Each row costs a call. */
const ROWS_PER_STEP = 10;

/** @param {import("../app.js").Page} page */
export function transfersPage(page) {
  const exports = jobList(
    page,
    "Export",
    emptyState("No exports", "An export writes a consistent snapshot of a table to a bucket."),
  );
  const imports = jobList(
    page,
    "Import",
    emptyState("No imports", "An import creates a table from the files in a bucket."),
  );
  const onImport = () => {
    imports.reload();
    page.tableList.refresh();
  };
  return [
    pageHeader("Exports and imports", muted("For local files, use a table's Items tab")),
    card(
      "Exports",
      button("Export to a bucket", () => exportToBucket(page, page.tableList.names, exports.reload)),
      exports,
    ),
    card(
      "Imports",
      button("Import from a bucket", () => importFromBucket(page, onImport)),
      imports,
    ),
  ];
}

function jobList({ client, signal: pageSignal }, kind, whenEmpty) {
  const read = transferReader(client, kind);
  let limit = ROWS_PER_STEP;
  const showMore = () => {
    limit += ROWS_PER_STEP;
    list.reload();
  };
  const list = polled(pageSignal, POLL_SECONDS, async (signal) => {
    const { jobs, total } = await read(limit, signal);
    const now = (Date.now() + client.settings.clockOffsetMs) / 1000;
    const content = [
      total > 0
        ? dataTable(
            HEADINGS,
            jobs.map((job) => row(kind, job, now)),
          )
        : whenEmpty,
      total > jobs.length && h("footer", button("Show more", showMore, "quiet")),
    ];
    return { content, isChanging: jobs.some(({ EndTime }) => !EndTime) };
  });
  return list;
}

function row(kind, job, now) {
  const table = job.TableArn.split("/").at(-1);
  const { S3Bucket, S3KeyPrefix = job.S3Prefix ?? "" } = job.S3BucketSource ?? job;
  // An export reports its counts only at the end.
  const [items, bytes] = [job.ImportedItemCount ?? job.ItemCount, job.ProcessedSizeBytes ?? job.BilledSizeBytes];
  const problems = [
    job.FailureCode && errorNotice({ code: job.FailureCode, message: job.FailureMessage }),
    job.ErrorCount > 0 &&
      job.CloudWatchLogGroupArn &&
      h("p", "The bad rows are listed in ", h("code", job.CloudWatchLogGroupArn)),
  ];
  const showDetails = () =>
    openDialog({
      title: `${kind} of ${table}`,
      kind: "wide",
      body: [problems, codeView({ JSON: () => writeJson(job, "  ") })],
    });
  return [
    h("a.strong", { href: tableLink(table) }, table),
    [statusBadge(job[`${kind}Status`]), job.FailureCode && h("small.reason", job.FailureCode)],
    h("code.location", `${S3Bucket}/${S3KeyPrefix}`),
    dateTime(job.StartTime),
    elapsed(Math.max(0, (job.EndTime ?? now) - job.StartTime)),
    [
      items === undefined ? muted("–") : count(items),
      job.ErrorCount > 0 && h("div.muted", `${count(job.ErrorCount)} bad`),
    ],
    bytes === undefined ? muted("–") : size(bytes),
    button("Details", showDetails, "quiet", { "data-id": job[`${kind}Arn`] }),
  ];
}
