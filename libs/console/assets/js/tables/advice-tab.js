// @ts-check
// What costs a table more than it should, as `stator advise` shows it.

import { elapsed } from "../core/format.js";
import { noAdminApi } from "../pages/live-charts.js";
import { h } from "../ui/dom.js";
import { card, facts, muted } from "../ui/parts.js";
import { emptyState, notice, polled } from "../ui/states.js";

const POLL_SECONDS = 15;

/** @param {import("../app.js").Page & {table: {name: string}}} page */
export function adviceTab({ client, table, signal: pageSignal }) {
  if (!client.settings.hasAdminApi) return noAdminApi("advice");
  return polled(pageSignal, POLL_SECONDS, async (signal) => {
    const report = await client.admin(`/v1/tables/${table.name}/advice`, signal);
    const { advice, missingNodes = [] } = report;
    const seen = `From ${report.requests} reads and writes of the last ${elapsed(report.observedSeconds)}.`;
    const content = h(
      "div.stack",
      missingNodes.length > 0 && notice("warn", `This advice lacks the requests of ${missingNodes.join(", ")}.`),
      advice.length > 0 ? [advice.map(adviceCard), muted(seen)] : h("div.card", emptyState("Nothing stands out", seen)),
    );
    return { content };
  });
}

function adviceCard({ what, evidence, remedy, manual }) {
  const withCode = remedy.split("`").map((part, position) => (position % 2 === 1 ? h("code", part) : part));
  return card(
    what,
    null,
    facts([
      ["Evidence", evidence],
      ["Remedy", withCode],
      ["Manual", h("code", manual)],
    ]),
  );
}
