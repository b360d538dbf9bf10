// @ts-check
import { isDenied } from "../core/access.js";
import { size } from "../core/format.js";
import { h } from "../ui/dom.js";
import { figures, muted, pageHeader } from "../ui/parts.js";
import { followCluster, healthFigures, healthNotices } from "./cluster.js";
import { trafficCharts } from "./live.js";
import { liveCharts } from "./live-charts.js";
import { createTableButton, tablesCard } from "./tables.js";

const TABLE_ROWS = 5;

/** @param {import("../app.js").Page} page */
export function overviewPage(page) {
  const { settings, target } = page.client;
  const header = pageHeader("Overview", muted(`${target.endpoint} · ${target.region}`), createTableButton());
  const tables = tablesCard(page, TABLE_ROWS);
  if (!settings.hasAdminApi || isDenied(page.health.error)) return [header, tables];
  const { problems, graphs } = liveCharts(page, trafficCharts());
  const cluster = h("div.stack", followCluster(page, summary).elements, problems, graphs);
  const onChange = () => isDenied(page.health.error) && cluster.remove();
  page.health.addEventListener("change", onChange, { signal: page.signal });
  return [header, cluster, tables];
}

function summary(status) {
  const free = (status.nodes ?? []).flatMap(({ disk }) => disk?.freeBytes ?? []);
  return [
    healthNotices(status),
    figures([
      ...healthFigures(status),
      ["Disk free, fullest node", free.length > 0 ? size(Math.min(...free)) : "–"],
      ["Backup store", backupStoreState(status)],
    ]),
  ];
}

function backupStoreState({ backupStore, groups = [] }) {
  // Only the catalog's leader knows the store.
  if (!backupStore) return groups.some(({ groupId, leader }) => groupId === 0 && leader) ? "None" : "Unknown";
  if (backupStore.isUnknown) return "Unknown";
  return backupStore.problem ? "Unavailable" : "Available";
}
