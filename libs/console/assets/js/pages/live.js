import { tableCache } from "../api/tables.js";
import { count, duration, percent, rate } from "../core/format.js";
import { operationKind, outcomeKind } from "../core/metrics.js";
import { tableLink } from "../core/routes.js";
import { throttles, unitLimit, usedUnits } from "../tables/metrics-tab.js";
import { chart } from "../ui/chart.js";
import { fill, h, refill } from "../ui/dom.js";
import { card, dataTable, figures, meter, muted, pageHeader } from "../ui/parts.js";
import { emptyState } from "../ui/states.js";
import { liveCharts, noAdminApi } from "./live-charts.js";

const BUSY_TABLES_MAX = 10;
const DIRECTIONS = ["read", "write"];

const requests = (rates, matches) => rates.sum("stator_requests_total", matches);
const ofKind = (kind) => (rates) => requests(rates, (labels) => operationKind(labels) === kind);
const ofOutcome = (kind) => (rates) => requests(rates, (labels) => outcomeKind(labels) === kind);
const units = (direction) => (rates) => rates.sum(`stator_consumed_${direction}_capacity_units_total`);
const cached = (outcome) => (rates) =>
  ["item", "query", "scan"].reduce((sum, cache) => sum + rates.sum(`stator_dax_${cache}_cache_${outcome}_total`), 0);

export function livePage(page) {
  const { client, metrics } = page;
  if (!client.settings.hasAdminApi) return [pageHeader("Live"), noAdminApi("metrics")];
  const charts = makeCharts();
  const cacheChart = charts.at(-1);
  const whyNoCache = h("div");
  const noCache = card("Cache", null, whyNoCache);
  noCache.hidden = true;
  const [summary, tables, operations] = [h("div", summaryFigures()), h("div"), h("div")];
  const describe = tableCache(page);

  const onDraw = async () => {
    const rates = metrics.points.at(-1)?.rates;
    const { caches = [] } = metrics.answer;
    cacheChart.hidden = caches.every(({ problem }) => problem);
    if (cacheChart.hidden) fill(whyNoCache, missingCache(caches));
    noCache.hidden = !cacheChart.hidden;
    fill(summary, summaryFigures(rates));
    fill(operations, operationTable(rates));
    refill(tables, await busyTables(rates, describe));
  };
  const { controls, problems, graphs } = liveCharts(page, charts, onDraw);
  graphs.append(noCache);
  return [
    pageHeader("Live", muted("All nodes together, while this page is open"), controls),
    problems,
    summary,
    graphs,
    h("div.two-columns", card("Busiest tables", null, tables), card("Operations", null, operations)),
  ];
}

function missingCache([cache]) {
  if (cache) return emptyState("No cache answers", `${cache.name}: ${cache.problem}`);
  const flag = h("code", "--cache-metrics HOST:PORT");
  return emptyState("No cache is known", [
    "To see hits and misses, start the nodes with ",
    flag,
    ", the ops port of dax-proxy.",
  ]);
}

const line = (label, color, value) => ({ label, color, value });

export function trafficCharts() {
  return [
    chart({
      title: "Requests",
      unit: "per second",
      series: [
        line("Reads", "read", ofKind("read")),
        line("Writes", "write", ofKind("write")),
        line("PartiQL", "third", ofKind("partiql")),
        line("Other", "other", ofKind("other")),
      ],
    }),
    chart({
      title: "Latency",
      unit: "inside the node",
      format: duration,
      series: [
        line("Reads, mean", "read", (rates) => rates.meanLatency((labels) => operationKind(labels) === "read")),
        line("Writes, mean", "write", (rates) => rates.meanLatency((labels) => operationKind(labels) === "write")),
        {
          ...line("99th percentile", "third", (rates) => rates.latencyBound(0.99)?.seconds),
          prefix: (rates) => (rates.latencyBound(0.99).isAbove ? "> " : "≤ "),
        },
      ],
    }),
  ];
}

function makeCharts() {
  return [
    ...trafficCharts(),
    chart({
      title: "Throttles and errors",
      unit: "per second",
      series: [
        line("Throttled", "write", ofOutcome("throttled")),
        line("Server errors", "fault", ofOutcome("fault")),
        line("Client errors", "other", ofOutcome("refused")),
      ],
    }),
    chart({ title: "Read capacity", unit: "units per second", series: [line("Used", "read", units("read"))] }),
    chart({ title: "Write capacity", unit: "units per second", series: [line("Used", "write", units("write"))] }),
    chart({
      title: "Cache",
      unit: "per second",
      series: [line("Hits", "hit", cached("hits")), line("Misses", "write", cached("misses"))],
    }),
  ];
}

function summaryFigures(rates) {
  const shown = (get, format) => {
    const value = rates && get(rates);
    return Number.isFinite(value) ? format(value) : "–";
  };
  const hitShare = (now) => cached("hits")(now) / (cached("hits")(now) + cached("misses")(now));
  return figures([
    ["Requests per second", shown(requests, rate)],
    ["Mean latency", shown((now) => now.meanLatency(), duration)],
    ["Throttled per second", shown(ofOutcome("throttled"), rate)],
    ["Server errors per second", shown(ofOutcome("fault"), rate)],
    ["Cache hit rate", shown(hitShare, percent)],
  ]);
}

function operationTable(rates) {
  const row = (operation) => {
    const isOwn = (labels) => labels.operation === operation;
    const failed = requests(rates, (labels) => isOwn(labels) && labels.code !== "ok");
    const mean = rates.meanLatency(isOwn);
    return [operation, rate(requests(rates, isOwn)), rate(failed), mean === undefined ? "–" : duration(mean)];
  };
  const names = rates?.labelValues("stator_requests_total", "operation").sort() ?? [];
  return names.length > 0
    ? dataTable(["Operation", "Per second#", "Failed#", "Mean#"], names.map(row))
    : emptyState("No requests right now");
}

async function busyTables(rates, describe) {
  const families = DIRECTIONS.flatMap((direction) => [
    `stator_consumed_${direction}_capacity_units_total`,
    `stator_${direction}_throttle_events_total`,
  ]);
  const names = [...new Set(families.flatMap((family) => rates?.labelValues(family, "table") ?? []))];
  if (names.length === 0) return emptyState("No table is in use right now");
  const total = (name) => usedUnits(rates, "read", name) + usedUnits(rates, "write", name);
  const row = async (name) => {
    const table = await describe(name);
    const usage = (direction) => {
      const used = usedUnits(rates, direction, name);
      const limit = table && unitLimit(table, table, direction);
      if (!limit) return rate(used);
      return h(
        "span.usage",
        meter(`${direction} capacity used`, used / limit, used > 0.8 * limit ? "warn" : ""),
        `${rate(used)} of ${count(limit)}`,
      );
    };
    const throttled = DIRECTIONS.reduce(
      (sum, direction) => sum + throttles(rates, direction, (labels) => labels.table === name),
      0,
    );
    return [
      h("a", { href: tableLink(name, "metrics"), "data-id": name }, name),
      ...DIRECTIONS.map(usage),
      rate(throttled),
    ];
  };
  const busiest = names.sort((left, right) => total(right) - total(left)).slice(0, BUSY_TABLES_MAX);
  return dataTable(["Table", "Read units#", "Write units#", "Throttled#"], await Promise.all(busiest.map(row)));
}
