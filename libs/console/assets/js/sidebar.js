// What stands beside every page: the pages, the tables, and whose key is in use.

import { listTables } from "./api/tables.js";
import { isDenied, isRefused } from "./core/access.js";
import { link, tableLink } from "./core/routes.js";
import { checkedRegion } from "./core/table.js";
import { keep, recall } from "./ui/browser.js";
import { button, field, iconButton, textInput } from "./ui/controls.js";
import { openDialog } from "./ui/dialog.js";
import { h, refill } from "./ui/dom.js";
import { icon } from "./ui/icons.js";
import { badge } from "./ui/parts.js";
import { poll } from "./ui/states.js";

const PAGES = [
  ["overview", "Overview", "home"],
  ["tables", "Tables", "table"],
  ["partiql", "PartiQL", "prompt"],
  ["live", "Live", "pulse"],
  ["cluster", "Cluster", "nodes"],
  ["backups", "Backups", "archive"],
  ["transfers", "Exports and imports", "transfer"],
  ["triggers", "Triggers, migrations", "bolt"],
  ["access", "Access", "lock"],
];
const LISTED_TABLES_MAX = 300;
const POLL_SECONDS = 10;

/** The names of all tables. It sends `change` when they change. */
export class TableList extends EventTarget {
  names = [];
  /** Why there are no names. */
  whyEmpty = "Loading…";
  /** @type {import("./core/access.js").Failure | undefined} Of the last reading. */
  error;

  constructor(client) {
    super();
    this.client = client;
  }

  async read() {
    const state = () => [this.whyEmpty, ...this.names].join();
    const set = (names, whyEmpty) => {
      const before = state();
      Object.assign(this, { names, whyEmpty });
      if (state() !== before) this.dispatchEvent(new Event("change"));
    };
    try {
      set(await listTables(this.client), "No tables");
      this.error = undefined;
    } catch (error) {
      this.error = error;
      set(this.names, isDenied(error) ? "Enter a table's name" : "Cannot list tables");
      throw error;
    }
  }

  /** A key that may not list tables sees those that it has opened. */
  remember(name) {
    if (this.names.includes(name)) return;
    this.names = [...this.names, name].sort();
    this.dispatchEvent(new Event("change"));
  }

  /** Keeps the old names after an error. The page of all tables shows such errors. */
  refresh() {
    return this.read().catch(() => {});
  }
}

export function applyTheme() {
  document.documentElement.dataset.theme = recall("theme", "");
}

function toggleTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const other = (document.documentElement.dataset.theme || system) === "dark" ? "light" : "dark";
  // Back at the system's theme, the page follows the system again.
  document.documentElement.dataset.theme = other === system ? "" : other;
  keep("theme", document.documentElement.dataset.theme);
}

/** The element's `show` takes the parts of the route. `onRegion` and `onSignOut` are absent where they make no sense. */
export function sidebar({ client, tableList, health, signal, onRegion, onSignOut }) {
  const view = { find: "", parts: [] };
  const [pages, tables] = [h("nav.pages", { "aria-label": "Pages" }), h("nav.table-links", { "aria-label": "Tables" })];
  const matching = () => tableList.names.filter((name) => name.toLowerCase().includes(view.find.toLowerCase()));
  const current = (isCurrent) => ({ "aria-current": isCurrent ? "page" : undefined });

  const draw = () => {
    const [page = "overview", table, tab] = view.parts;
    refill(
      pages,
      PAGES.map(([id, label, symbol]) =>
        h(
          "a",
          { href: link([id]), ...current(id === page && !table) },
          icon(symbol),
          label,
          id === "cluster" && health.mark && badge(...health.mark),
        ),
      ),
    );
    const links = matching()
      .slice(0, LISTED_TABLES_MAX)
      .map((name) =>
        h(
          "a",
          { href: tableLink(name, tab), title: name, "data-id": `table ${name}`, ...current(name === table) },
          name,
        ),
      );
    refill(
      tables,
      links.length > 0 ? links : h("span.muted", tableList.names.length > 0 ? "No such table" : tableList.whyEmpty),
    );
  };
  const onkeydown = ({ key }) => {
    const isExact = isDenied(tableList.error) || tableList.names.includes(view.find);
    const name = isExact ? view.find : (matching()[0] ?? view.find);
    // A key that may not list tables still gets to a table by its name.
    if (key === "Enter" && name) location.hash = tableLink(name);
  };
  const oninput = ({ target }) => {
    view.find = target.value;
    draw();
  };
  const finder = textInput(view, "find", {
    type: "search",
    placeholder: "Go to table  /",
    "aria-label": "Go to table",
    oninput,
    onkeydown,
  });
  const onShortcut = (event) => {
    if (event.key !== "/" || event.target.closest("input, textarea, select, dialog")) return;
    event.preventDefault();
    finder.select();
  };
  document.addEventListener("keydown", onShortcut, { signal });
  tableList.addEventListener("change", draw);
  health.addEventListener("change", draw);
  poll(signal, POLL_SECONDS, async () => {
    if (!isRefused(tableList.error)) await tableList.refresh();
  });
  // A failure shows as the mark "Unknown".
  if (client.settings.hasAdminApi)
    poll(signal, POLL_SECONDS, async () => {
      if (!isRefused(health.error)) await health.read(signal).catch(() => {});
    });

  const caller = h("small.muted", client.keyId);
  const showCaller = (arn) => {
    if (!arn) return;
    caller.textContent = arn.replace(/^.*:(user\/(.*\/)?|assumed-role\/)?/, "");
    caller.title = `Signed in as ${arn} with the key ${client.keyId}`;
  };
  if (onSignOut) client.callerArn().then(showCaller);

  const region = onRegion
    ? button(client.region, () => chooseRegion(client.region, onRegion), "quiet", { title: "Switch Region" })
    : h("span", client.region);
  const element = h(
    "aside.sidebar",
    h("a.brand", { href: link(["overview"]) }, h("img", { src: "icon.svg", alt: "" }), "Stator"),
    pages,
    finder,
    tables,
    h(
      "footer",
      h("div.who", region, onSignOut && caller),
      iconButton("theme", "Switch between light and dark", toggleTheme),
      onSignOut && iconButton("leave", "Sign out", onSignOut),
    ),
  );
  const show = (parts) => {
    view.parts = parts;
    draw();
  };
  return Object.assign(element, { show });
}

function chooseRegion(region, onRegion) {
  const model = { region };
  const onSubmit = () => onRegion(checkedRegion(model));
  const body = field(
    "Region",
    textInput(model, "region"),
    "Each Region has its own tables. Use the one that your SDK signs for.",
  );
  openDialog({ title: "Switch Region", body, action: "Switch", onSubmit });
}
