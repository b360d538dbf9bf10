// One table, with a tab for each of its sides.

import { describeFully, describeTable, isChanging } from "../api/tables.js";
import { isDenied } from "../core/access.js";
import { link, tableLink } from "../core/routes.js";
import { adviceTab } from "../tables/advice-tab.js";
import { backupsTab } from "../tables/backups-tab.js";
import { globalTab } from "../tables/global-tab.js";
import { hotKeysTab } from "../tables/hot-keys-tab.js";
import { indexesTab } from "../tables/indexes-tab.js";
import { itemsTab } from "../tables/items-tab.js";
import { metricsTab } from "../tables/metrics-tab.js";
import { settingsTab } from "../tables/settings-tab.js";
import { streamTab } from "../tables/stream-tab.js";
import { usageTab } from "../tables/usage-tab.js";
import { vectorsTab } from "../tables/vectors-tab.js";
import { fill, h } from "../ui/dom.js";
import { CLOSED, keyLabel, pageHeader, statusBadge } from "../ui/parts.js";
import { emptyState, errorNotice, loaded, notice, poll } from "../ui/states.js";

const TABS = new Map([
  ["items", ["Items", itemsTab]],
  ["indexes", ["Indexes", indexesTab]],
  ["vectors", ["Vectors", vectorsTab]],
  ["stream", ["Stream", streamTab]],
  ["metrics", ["Metrics", metricsTab]],
  ["hot-keys", ["Hot keys", hotKeysTab]],
  ["advice", ["Advice", adviceTab]],
  ["usage", ["Usage", usageTab]],
  ["backups", ["Backups", backupsTab]],
  ["global", ["Global table", globalTab]],
  ["settings", ["Settings", settingsTab]],
]);

const states = ({ TableStatus, GlobalSecondaryIndexes = [], VectorIndexes = [] }) =>
  [
    TableStatus,
    ...[...GlobalSecondaryIndexes, ...VectorIndexes].map((index) => `${index.IndexStatus} ${index.Backfilling}`),
  ].join();

export function tablePage(page, name, wantedTab) {
  const { client } = page;
  const tab = TABS.has(wantedTab) ? wantedTab : "items";
  const details = h("div.details");
  const header = pageHeader(name, details);
  const setActions = (...actions) => fill(header.querySelector(".actions"), actions);
  let shown;

  const content = loaded(page.signal, async (reload) => {
    shown?.abort();
    shown = new AbortController();
    const signal = AbortSignal.any([page.signal, shown.signal]);
    let found;
    try {
      found = await describeFully(client, name, signal);
    } catch (error) {
      if (isDenied(error)) {
        const partiql = h("a", { href: link(["partiql"]) }, "PartiQL");
        return [errorNotice(error, reload), notice("info", partiql, " works without dynamodb:DescribeTable.")];
      }
      if (error.code !== "ResourceNotFoundException") throw error;
      page.tableList.refresh();
      fill(details);
      setActions();
      return h(
        "div.card",
        emptyState(
          "There is no such table",
          error.message,
          h("a.button", { href: link(["tables"]) }, "Show all tables"),
        ),
      );
    }
    const { description, table } = found;
    page.tableList.remember(name);
    const showStatus = ({ TableStatus }) =>
      fill(details, statusBadge(TableStatus), keyLabel(table.partitionKey), table.sortKey && keyLabel(table.sortKey));
    showStatus(description);
    // Drawing the tab anew would end a search, or the following of a stream.
    const mustRedraw = description.TableStatus === "CREATING" || ["indexes", "vectors", "settings"].includes(tab);
    const watching = new AbortController();
    const watch = async () => {
      const now = await describeTable(client, name, signal).catch((error) => {
        if (error.code !== "ResourceNotFoundException") throw error;
      });
      if (!now || (mustRedraw && states(now.description) !== states(description))) reload();
      else if (!isChanging(now.description)) watching.abort();
      if (now) showStatus(now.description);
    };
    const [, render] = TABS.get(tab);
    return [
      description.TableStatus === CLOSED &&
        notice("bad", "This table is closed, because its encryption key is inaccessible. It reopens with the key."),
      isChanging(description) && poll(AbortSignal.any([signal, watching.signal]), 1, watch),
      render({ ...page, ...found, signal, reload, setActions }),
    ];
  });

  const tabs = [...TABS].map(([id, [label]]) =>
    h(
      "a",
      { href: tableLink(name, id), "aria-current": id === tab ? "page" : undefined, "data-id": `tab ${id}` },
      label,
    ),
  );
  return [header, h("nav.tabs", { "aria-label": "Table" }, tabs), content];
}
