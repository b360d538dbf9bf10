// Keeps graphs up to date while they are in sight.

import { POLL_SECONDS } from "../api/metric-history.js";
import { keep, recall } from "../ui/browser.js";
import { choice } from "../ui/controls.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, notice, poll } from "../ui/states.js";

const SPANS = [
  [60, "1 min"],
  [300, "5 min"],
  [900, "15 min"],
];

export const noAdminApi = (what) =>
  h(
    "div.card",
    emptyState(
      `This endpoint does not report ${what}`,
      "That requires the admin API of a Stator node. Tables, items and streams work as usual.",
    ),
  );

/** `onDraw` is called after each reading. Returns the elements to place. */
export function liveCharts({ client, metrics, signal }, charts, onDraw) {
  const view = { seconds: recall("span", 60) };
  const notes = h("div.slot.stack");
  const draw = () => charts.forEach((one) => one.draw(metrics.points, view.seconds));
  const step = async () => {
    await metrics.read(signal);
    const { nodes = [], caches = [] } = metrics.answer;
    // If no cache answers, there may be none. The place of its graph says so.
    const sources = caches.every(({ problem }) => problem) ? nodes : [...nodes, ...caches];
    fill(
      notes,
      client.region !== client.settings.region &&
        notice("info", `The metrics count only the Region ${client.settings.region}.`),
      sources
        .filter(({ problem }) => problem)
        .map(({ name, problem }) => notice("warn", `The graphs lack ${name}: ${problem}`)),
    );
    draw();
    await onDraw?.();
  };
  const changeSpan = () => {
    keep("span", view.seconds);
    draw();
  };
  draw();
  return {
    controls: choice("Time span", view, "seconds", SPANS, changeSpan),
    problems: [poll(signal, POLL_SECONDS, step), notes],
    graphs: h("div.charts", charts),
  };
}
