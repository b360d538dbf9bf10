// @ts-check
// The keys that contributor insights have counted most often.

import { count, timeOfDay } from "../core/format.js";
import { globalIndexes, keysOf } from "../core/table.js";
import { valueCell } from "../items/value.js";
import { noAdminApi } from "../pages/live-charts.js";
import { button, choice, field, select } from "../ui/controls.js";
import { h } from "../ui/dom.js";
import { card, dataTable, meter, muted } from "../ui/parts.js";
import { emptyState, notice, polled } from "../ui/states.js";
import { callDialog } from "./change.js";

const POLL_SECONDS = 5;
const SPANS = [1, 5, 15].map((minutes) => [minutes, `${minutes} min`]);
/** The title of each kind of rule, and what it counts. */
const RULES = new Map([
  ["PKC", ["Most used partition keys", "Units"]],
  ["PKT", ["Most throttled partition keys", "Throttles"]],
  ["SKC", ["Most used keys", "Units"]],
  ["SKT", ["Most throttled keys", "Throttles"]],
]);
const MODES = [
  ["ACCESSED_AND_THROTTLED_KEYS", "Used and throttled keys", "Counts every read and write."],
  ["THROTTLED_KEYS", "Only throttled keys", "Counts only requests that are throttled."],
];

/** @param {import("../app.js").Page & {table: any, setActions: Function}} page */
export function hotKeysTab({ client, table, parameters, signal: pageSignal, setActions }) {
  if (!client.settings.hasAdminApi) return noAdminApi("hot keys");
  const indexes = globalIndexes(table);
  const view = { index: indexes.find(({ name }) => name === parameters.get("index"))?.name ?? "", minutes: 5 };
  // One button for both directions, so that it keeps the focus.
  const toggle = button("", () => switchInsights(client, table.name, view.index, isOn, list.reload), "", {
    hidden: true,
  });
  let isOn;
  const showState = (state) => {
    isOn = state;
    Object.assign(toggle, { hidden: false, textContent: isOn ? "Turn off" : "Turn on" });
  };

  const list = polled(pageSignal, POLL_SECONDS, async (signal) => {
    const part = indexes.find(({ name }) => name === view.index) ?? table;
    const query = { ...(view.index && { index: view.index }), minutes: view.minutes };
    try {
      const report = await client.admin(`/v1/tables/${table.name}/hot-keys`, signal, query);
      showState(true);
      return { content: reportView(report, part) };
    } catch (error) {
      // The keys of another index, or of a while ago, must not stand in for these.
      if (!signal.aborted) list.querySelector(".stack")?.remove();
      if (error.status !== 409) throw error;
      showState(false);
      const text = "They count the most used and the most throttled keys, from the time that you turn them on.";
      return { content: h("div.stack", h("div.card", emptyState("Contributor insights are off", text))) };
    }
  });
  list.classList.add("spaced");
  const changeIndex = () => {
    toggle.hidden = true;
    list.reload();
  };
  const parts = [["", "Table"], ...indexes.map(({ name }) => [name, `Index ${name}`])];
  setActions(choice("Time span", view, "minutes", SPANS, list.reload), toggle);
  return [
    indexes.length > 0 && h("div.row.choosers", field("Keys of", select(view, "index", parts, changeIndex))),
    list,
  ];
}

function reportView({ from, to, rules, missingNodes = [] }, part) {
  const known = rules.filter(({ kind }) => RULES.has(kind));
  const order = [...RULES.keys()];
  known.sort((left, right) => order.indexOf(left.kind) - order.indexOf(right.kind));
  return h(
    "div.stack",
    missingNodes.length > 0 && notice("warn", `These counts lack the requests of ${missingNodes.join(", ")}.`),
    h(
      "div.charts",
      known.map((rule) => ruleCard(rule, part)),
    ),
    h("small.muted", `From ${timeOfDay(from / 1000)} to ${timeOfDay(to / 1000)}. A write unit counts as three units.`),
  );
}

function ruleCard({ kind, keys }, part) {
  const [title, unit] = RULES.get(kind);
  if (keys.length === 0) return card(title, null, h("p.padded.muted", "None in this time."));
  const names = keysOf(part)
    .map(({ name }) => name)
    .filter((name) => Object.hasOwn(keys[0].key, name));
  const row = ({ key, sum, error }) => [
    ...names.map((name) => valueCell(key[name])),
    h(
      "span.usage",
      count(sum),
      error > 0 && muted(`to ${count(sum + error)}`),
      meter("Share of the first", sum / keys[0].sum),
    ),
  ];
  // The space keeps a name that ends in # from making a column of numbers.
  return card(title, null, dataTable([...names.map((name) => `${name} `), `${unit}#`], keys.map(row)));
}

function switchInsights(client, TableName, IndexName, isOn, onDone) {
  const model = { mode: MODES[0][0] };
  const action = isOn ? "Turn off" : "Turn on";
  const input = () => ({
    TableName,
    ...(IndexName && { IndexName }),
    ContributorInsightsAction: isOn ? "DISABLE" : "ENABLE",
    ...(!isOn && { ContributorInsightsMode: model.mode }),
  });
  callDialog(client, {
    title: `${action} contributor insights for ${IndexName || TableName}`,
    fields: [isOn ? h("p", "This deletes the counts.") : choice("What to count", model, "mode", MODES)],
    calls: () => [{ operation: "UpdateContributorInsights", input: input() }],
    action,
    done: `Contributor insights are ${isOn ? "off" : "on"}.`,
    onDone,
  });
}
