import { describeTable, isChanging } from "../api/tables.js";
import { inParallel } from "../api/writing.js";
import { isDenied, isRefused } from "../core/access.js";
import { count, plural, size } from "../core/format.js";
import { link, tableLink } from "../core/routes.js";
import { capacityText } from "../tables/settings-tab.js";
import { button, form, submitButton, textInput } from "../ui/controls.js";
import { h, refill } from "../ui/dom.js";
import { badge, dataTable, keyLabel, muted, pageHeader, statusBadge } from "../ui/parts.js";
import { emptyState, loaded, poll, whyButton } from "../ui/states.js";

const HEADINGS = ["Name", "Status", "Partition key", "Sort key", "Indexes#", "Capacity", "Items#", "Size#", "Features"];

/** Each row costs a DescribeTable. */
const ROWS_PER_STEP = 50;
const DESCRIPTION_AGE_MAX_MS = 30_000;

export const createTableButton = () => h("a.button.primary", { href: link(["create"]) }, "Create table");

export function tablesPage(page) {
  const content = tablesCard(page, ROWS_PER_STEP);
  return [pageHeader("Tables", null, button("Refresh", content.reload), createTableButton()), content];
}

/** Shows `rowCount` tables at first, and follows changes. */
export function tablesCard(page, rowCount) {
  let shown;
  return loaded(page.signal, async () => {
    shown?.abort();
    shown = new AbortController();
    const signal = AbortSignal.any([page.signal, shown.signal]);
    try {
      await page.tableList.read();
    } catch (error) {
      if (isDenied(error)) return openByName(error);
      throw error;
    }
    return tableOverview({ ...page, signal }, rowCount);
  });
}

function openByName(denial) {
  const model = { name: "" };
  const open = () => (location.hash = tableLink(model.name.trim()));
  const name = textInput(model, "name", { placeholder: "Table name", "aria-label": "Table name" });
  const actions = [form("form.row", open, name, submitButton("Open")), whyButton(denial)];
  return h("div.card", emptyState("You may not list tables", "Open a table by its name.", ...actions));
}

function tableOverview({ client, tableList, signal }, rowCount) {
  const view = { find: "", rowCount };
  const [body, total] = [h("div"), muted()];
  const note = h("small.muted", "Items and sizes are those of the last count, so they can lag.");
  /** By name: `{description, table, time}`, `{error, time}`, or nothing yet while the call is under way. */
  const known = new Map();
  const matching = () => tableList.names.filter((name) => name.toLowerCase().includes(view.find.toLowerCase()));

  const draw = () => {
    const names = matching();
    total.textContent = plural(names.length, "table");
    note.hidden = names.length === 0;
    const rows = names.slice(0, view.rowCount).map((name) => row(name, known.get(name) ?? {}));
    const more = () => show({ rowCount: view.rowCount + ROWS_PER_STEP });
    const nothing =
      tableList.names.length > 0
        ? emptyState("No table has such a name")
        : emptyState(`No tables yet in ${client.region}`, "Create one here, with an SDK, or from a manifest.");
    refill(
      body,
      rows.length > 0 ? dataTable(HEADINGS, rows) : nothing,
      names.length > rows.length && h("footer", button("Show more", more, "quiet")),
    );
  };
  const describe = async (names) => {
    const one = async (name) =>
      known.set(name, {
        ...(await describeTable(client, name, signal).catch((error) => ({ error }))),
        time: performance.now(),
      });
    await inParallel(names, one);
    if (names.some((name) => known.get(name).error?.code === "ResourceNotFoundException")) await tableList.refresh();
    draw();
  };
  const show = (change) => {
    Object.assign(view, change);
    const unknown = matching()
      .slice(0, view.rowCount)
      .filter((name) => !known.has(name));
    unknown.forEach((name) => known.set(name, {}));
    draw();
    describe(unknown);
  };
  const followChanges = async () => {
    const isDue = ({ description, error, time } = {}) =>
      (description && isChanging(description)) ||
      (!isRefused(error) && performance.now() - time > DESCRIPTION_AGE_MAX_MS);
    const due = matching()
      .slice(0, view.rowCount)
      .filter((name) => isDue(known.get(name)));
    if (due.length > 0) await describe(due);
  };
  tableList.addEventListener("change", () => show({}), { signal });
  show({});
  const oninput = ({ target }) => show({ find: target.value });
  const finder = textInput(view, "find", {
    type: "search",
    placeholder: "Filter by name",
    "aria-label": "Filter by name",
    oninput,
  });
  return [poll(signal, 2, followChanges), h("section.card", h("header", finder, total), body), note];
}

function row(name, { description, table, error }) {
  const title = h("a.strong.table-name", { href: tableLink(name), "data-id": name }, name);
  if (!table)
    return [
      title,
      error ? h("span.muted", { title: error.message }, isDenied(error) ? "No access" : error.code) : muted("…"),
      ...HEADINGS.slice(2).map(() => ""),
    ];
  return [
    title,
    statusBadge(description.TableStatus),
    keyLabel(table.partitionKey),
    keyLabel(table.sortKey),
    count(table.indexes.length),
    capacityText(table, table.capacity),
    count(description.ItemCount),
    size(description.TableSizeBytes),
    h(
      "span.badges",
      description.Replicas?.length > 0 && badge("Global"),
      table.streamView && badge("Stream"),
      table.isProtected && badge("Protected"),
    ),
  ];
}
