import { size } from "../core/format.js";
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
  if (!settings.hasAdminApi) return [header, tables];
  const { problems, graphs } = liveCharts(page, trafficCharts());
  return [header, followCluster(page, summary).elements, problems, graphs, tables];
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
