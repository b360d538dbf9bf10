import { globalIndexes, isProvisioned } from "../core/table.js";
import { liveCharts, noAdminApi } from "../pages/live-charts.js";
import { chart } from "../ui/chart.js";

/** `direction` is `read` or `write`. `index` is empty for the table with its local indexes. */
export const usedUnits = (rates, direction, table, index = "") =>
  rates.sum(
    `stator_consumed_${direction}_capacity_units_total`,
    (labels) => labels.table === table && labels.index === index,
  );

export const throttles = (rates, direction, matches) => rates.sum(`stator_${direction}_throttle_events_total`, matches);

/** The units a second beyond which requests are throttled, or null. */
export const unitLimit = (table, { capacity }, direction) =>
  capacity[isProvisioned(table) ? direction : `${direction}Max`];

export function metricsTab(page) {
  const { client, table, setActions } = page;
  if (!client.settings.hasAdminApi) return noAdminApi("metrics");
  const isOwn = (labels) => labels.table === table.name;
  const capacity = (part, direction) => {
    const index = part === table ? "" : part.name;
    const limit = unitLimit(table, part, direction);
    const series = [
      { label: "Used", color: direction, value: (rates) => usedUnits(rates, direction, table.name, index) },
      limit && {
        label: isProvisioned(table) ? "Provisioned" : "Maximum",
        color: "fault",
        isLimit: true,
        value: () => limit,
      },
    ];
    const title = `${direction === "read" ? "Read" : "Write"} capacity${index && ` of ${index}`}`;
    return chart({ title, unit: "units per second", series: series.filter(Boolean) });
  };
  const both = (part) => [capacity(part, "read"), capacity(part, "write")];
  const charts = [
    ...both(table),
    chart({
      title: "Throttles and conflicts",
      unit: "per second",
      series: [
        { label: "Reads throttled", color: "read", value: (rates) => throttles(rates, "read", isOwn) },
        { label: "Writes throttled", color: "write", value: (rates) => throttles(rates, "write", isOwn) },
        {
          label: "Transaction conflicts",
          color: "third",
          value: (rates) => rates.sum("stator_transaction_conflict_total", isOwn),
        },
      ],
    }),
    chart({
      title: "Items",
      unit: "per second",
      series: [
        {
          label: "Returned by Query and Scan",
          color: "read",
          value: (rates) => rates.sum("stator_returned_item_count_total", isOwn),
        },
        {
          label: "Expired",
          color: "third",
          value: (rates) => rates.sum("stator_time_to_live_deleted_item_count_total", isOwn),
        },
      ],
    }),
    ...globalIndexes(table).flatMap(both),
  ];
  const { controls, problems, graphs } = liveCharts(page, charts);
  setActions(controls);
  return [problems, graphs];
}
