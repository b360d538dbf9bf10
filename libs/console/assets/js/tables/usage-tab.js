// @ts-check
// A table's units and size for each day.

import { count, size } from "../core/format.js";
import { noAdminApi } from "../pages/live-charts.js";
import { choice } from "../ui/controls.js";
import { h } from "../ui/dom.js";
import { card, dataTable, muted } from "../ui/parts.js";
import { emptyState, notice, polled } from "../ui/states.js";

const POLL_SECONDS = 15;
const SPANS = [7, 30].map((days) => [days, `${days} days`]);

/** @param {import("../app.js").Page & {table: {name: string}, setActions: Function}} page */
export function usageTab({ client, table, signal: pageSignal, setActions }) {
  if (!client.settings.hasAdminApi) return noAdminApi("usage");
  const view = { days: 7 };
  const list = polled(pageSignal, POLL_SECONDS, async (signal) => {
    const { days, missingNodes = [] } = await client.admin("/v1/usage", signal, { table: table.name, days: view.days });
    const content = [
      missingNodes.length > 0 &&
        h("div.slot", notice("warn", `These figures lack the latest requests of ${missingNodes.join(", ")}.`)),
      days.length > 0 ? usageTable(days) : emptyState("No usage is recorded yet"),
    ];
    return { content };
  });
  setActions(choice("Time span", view, "days", SPANS, list.reload));
  return card("Daily usage", muted("Days are in UTC"), list);
}

function usageTable(days) {
  const total = (member) => h("strong", count(days.reduce((sum, day) => sum + day[member], 0)));
  const rows = days
    .toSorted((left, right) => right.day.localeCompare(left.day))
    .map(({ day, readUnits, writeUnits, bytes }) => [day, count(readUnits), count(writeUnits), size(bytes)]);
  return dataTable(
    ["Day", "Read units#", "Write units#", "Size#"],
    [...rows, [h("strong", "Total"), total("readUnits"), total("writeUnits"), ""]],
  );
}
