// Starts the console, and shows the page that the address names.

import { Client } from "./api/client.js";
import { ClusterHealth } from "./api/cluster-health.js";
import { MetricHistory } from "./api/metric-history.js";
import { link, parseRoute } from "./core/routes.js";
import { accessPage, explainDenial } from "./pages/access.js";
import { backupsPage } from "./pages/backups.js";
import { clusterPage } from "./pages/cluster.js";
import { consumersPage } from "./pages/consumers.js";
import { createTablePage } from "./pages/create-table.js";
import { livePage } from "./pages/live.js";
import { overviewPage } from "./pages/overview.js";
import { partiqlPage } from "./pages/partiql.js";
import { signInPage } from "./pages/sign-in.js";
import { tablePage } from "./pages/table.js";
import { tablesPage } from "./pages/tables.js";
import { transfersPage } from "./pages/transfers.js";
import { applyTheme, sidebar, TableList } from "./sidebar.js";
import { keep, recall } from "./ui/browser.js";
import { button } from "./ui/controls.js";
import { fill, h } from "./ui/dom.js";
import { pageHeader } from "./ui/parts.js";
import { emptyState, errorNotice } from "./ui/states.js";

/**
 * @typedef {object} Page
 * @property {Client} client
 * @property {TableList} tableList
 * @property {ClusterHealth} health
 * @property {MetricHistory} metrics
 * @property {object} drafts Input that outlives its page.
 * @property {URLSearchParams} parameters
 * @property {AbortSignal} signal Aborts when the page is left.
 */

const PAGES = new Map([
  ["overview", overviewPage],
  ["tables", (page, name, tab) => (name ? tablePage(page, name, tab) : tablesPage(page))],
  ["create", createTablePage],
  ["partiql", partiqlPage],
  ["live", livePage],
  ["cluster", clusterPage],
  ["backups", backupsPage],
  ["transfers", transfersPage],
  ["triggers", consumersPage],
  ["access", accessPage],
]);

const root = document.getElementById("app");

const unknownPage = () => [
  pageHeader("Not found"),
  emptyState("There is no such page", null, h("a.button", { href: link(["tables"]) }, "Show all tables")),
];

async function readSettings() {
  const response = await fetch("settings.json", { cache: "no-store", signal: AbortSignal.timeout(30_000) });
  if (!response.ok) throw new Error(`the server answered ${response.status}`);
  // Servers refuse signatures from a clock that is wrong by some minutes.
  const offset = Date.parse(response.headers.get("date")) - Date.now();
  return { ...(await response.json()), clockOffsetMs: Math.abs(offset) > 60_000 ? offset : 0 };
}

/** For an endpoint that takes any key. */
function enterWithoutKey(settings, region) {
  const onRegion = (chosen) => {
    keep("region", chosen === settings.region ? null : chosen);
    history.replaceState(null, "", link(["tables"]));
    enterWithoutKey(settings, chosen);
  };
  enter(new Client(settings, { id: "console", secret: "console" }, region), { onRegion });
}

let session;

function enter(client, { onRegion, onSignOut }) {
  session?.abort();
  session = new AbortController();
  const shared = {
    client,
    tableList: new TableList(client),
    health: new ClusterHealth(client),
    metrics: new MetricHistory(client),
    drafts: {},
  };
  const side = sidebar({ ...shared, signal: session.signal, onRegion, onSignOut });
  const main = h("main", { tabindex: -1 });
  let shown;

  const show = () => {
    shown?.abort();
    shown = new AbortController();
    const { parts, parameters } = parseRoute(location.hash);
    const [name = "overview", ...rest] = parts;
    const focused = main.contains(document.activeElement) && document.activeElement.dataset.id;
    const page = { ...shared, parameters, signal: AbortSignal.any([session.signal, shown.signal]) };
    fill(main, (PAGES.get(name) ?? unknownPage)(page, ...rest));
    side.show(parts);
    document.title = `${main.querySelector("h1").textContent} · Stator`;
    scrollTo(0, 0);
    const sameTab = [...main.querySelectorAll(".tabs a")].find((tab) => tab.dataset.id === focused);
    (sameTab ?? main.querySelector("[autofocus]") ?? main).focus({ preventScroll: true });
  };
  fill(
    root,
    h(
      "div.shell",
      button("Skip to the content", () => main.focus(), "skip"),
      side,
      main,
    ),
  );
  const explain = (event) => explainDenial({ client, signal: session.signal }, event.detail);
  addEventListener("explain", explain, { signal: session.signal });
  addEventListener("hashchange", show, { signal: session.signal });
  show();
}

async function start() {
  applyTheme();
  let settings;
  try {
    settings = await readSettings();
  } catch (error) {
    fill(
      root,
      h("main.sign-in", errorNotice({ message: `The console cannot read its settings: ${error.message}` }, start)),
    );
    return;
  }
  if (!settings.needsKey) {
    enterWithoutKey(settings, recall("region", settings.region));
    return;
  }
  // A reload leaves nothing of the key or the data in memory.
  fill(
    root,
    signInPage(settings, (client) => enter(client, { onSignOut: () => location.reload() })),
  );
  root.querySelector("[autofocus]").focus();
}

start();
