// A graph of rates over time.

import { rate, timeOfDay } from "../core/format.js";
import { axisTop } from "../core/metrics.js";
import { fill, h, svg } from "./dom.js";

const WIDTH = 600;
const HEIGHT = 100;

/**
 * `series` are `{label, color, value, prefix, isLimit}`. `value` gets the Rates of a point, and gives a number or undefined.
 * `prefix` gets the same Rates, and gives the text before the number in the legend.
 * `color` is a class of watching.css. The element's `draw` takes the points and the seconds to show.
 */
export function chart({ title, unit, series, format = rate }) {
  const plot = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": true });
  const [legend, axis, times, moment] = [h("ul.legend"), h("div.axis"), h("div.times"), h("span.muted")];
  const cursor = svg("line.cursor", { y1: 0, y2: HEIGHT });
  const known = new WeakMap();
  let columns = [];
  let pointedAt;

  // The legend has the newest values, or those under the pointer.
  const showValues = () => {
    const distance = ({ x }) => Math.abs(x - (pointedAt ?? WIDTH));
    const column = columns.reduce((best, other) => (distance(other) < distance(best) ? other : best), columns[0]);
    const isPointing = pointedAt !== undefined && column !== undefined;
    for (const end of ["x1", "x2"]) cursor.setAttribute(end, column?.x ?? 0);
    cursor.setAttribute("visibility", isPointing ? "visible" : "hidden");
    moment.textContent = isPointing ? timeOfDay(column.time) : unit;
    const entry = ({ label, color, prefix, isLimit }, position) => {
      const value = column?.values[position];
      return h(
        "li",
        h("i", { class: `${color} ${isLimit ? "limit" : ""}` }),
        `${label} `,
        h("strong", value === undefined ? "–" : [prefix?.(column.rates), format(value)]),
      );
    };
    fill(legend, series.map(entry));
  };

  const draw = (points, seconds) => {
    const end = points.at(-1)?.time ?? 0;
    columns = points
      .filter(({ time }) => time >= end - seconds)
      .map((point) => {
        if (!known.has(point))
          known.set(
            point,
            series.map(({ value }) => point.rates && value(point.rates)),
          );
        return { ...point, x: WIDTH * (1 - (end - point.time) / seconds), values: known.get(point) };
      });
    const highest = Math.max(0, ...columns.flatMap(({ values }) => values.map((value) => value ?? 0)));
    const top = axisTop(highest);
    const rules = [0, HEIGHT / 2, HEIGHT].map((y) => svg("line.rule", { x1: 0, x2: WIDTH, y1: y, y2: y }));
    const lines = series.map((line, position) =>
      paths(
        line,
        columns.map(({ x, values }) => [x, values[position]]),
        top,
      ),
    );
    fill(plot, rules, lines.reverse(), cursor);
    fill(
      axis,
      [top, top / 2, 0].map((value) => h("span", highest > 0 || value === 0 ? format(value) : "")),
    );
    fill(times, h("span", `${seconds / 60} min ago`), h("span", "now"));
    showValues();
  };

  const point = (x) => {
    pointedAt = x;
    showValues();
  };
  plot.addEventListener("pointermove", ({ clientX }) => {
    const { left, width } = plot.getBoundingClientRect();
    point((WIDTH * (clientX - left)) / width);
  });
  plot.addEventListener("pointerleave", () => point(undefined));
  const element = h(
    "section.card.chart",
    { "aria-label": title },
    h("header", h("h2", title), moment),
    h("div.plot", axis, plot, times),
    legend,
  );
  return Object.assign(element, { draw });
}

/** A missing value interrupts the line. */
function paths({ color, isLimit }, points, top) {
  const runs = [[]];
  for (const [x, value] of points) {
    if (value === undefined) runs.push([]);
    else runs.at(-1).push([x.toFixed(1), (HEIGHT * (1 - value / top)).toFixed(1)]);
  }
  return runs
    .filter((run) => run.length > 0)
    .map((run) => {
      const line = `M${run.join("L")}h0`;
      if (isLimit) return svg("path.line.limit", { class: color, d: line });
      return [
        svg("path.area", { class: color, d: `${line}V${HEIGHT}H${run[0][0]}z` }),
        svg("path.line", { class: color, d: line }),
      ];
    });
}
