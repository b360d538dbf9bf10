// The versions of one item in the recovery window, as `stator history` lists them.

import { dateTime, shorten } from "../core/format.js";
import { writeJson } from "../core/json.js";
import { plainItem } from "../core/plain.js";
import { differences } from "../core/write-call.js";
import { button } from "../ui/controls.js";
import { h } from "../ui/dom.js";
import { dataTable, muted } from "../ui/parts.js";
import { loaded } from "../ui/states.js";

/** A counter may have millions of versions. The page keeps the newest. */
const VERSIONS_MAX = 100;
const CAUSES = { client: "client", expiry: "expiry", replication: "another Region" };

/** Lists the versions, newest first. `onPutBack` gets the item of a version. The reading ends with `signal`. */
export function historyView({ client, table, key, stored, signal, onPutBack }) {
  return loaded(signal, async () => {
    const { rows, isCut } = await readVersions(client, table, key, signal);
    const row = ({ millis, cause, region, item, change }) => [
      dateTime(millis / 1000),
      region ?? CAUSES[cause] ?? "unknown",
      change,
      item && differences(stored, item).length > 0 && button("Put back", () => onPutBack(item)),
    ];
    return h(
      "div.stack",
      dataTable(["Time", "By", "Change", ""], rows.reverse().map(row)),
      isCut && muted(`These are the newest ${VERSIONS_MAX} versions. \`stator history\` lists all.`),
    );
  });
}

async function readVersions(client, table, key, signal) {
  const rows = [];
  let request = { key: writeJson(key) };
  let before;
  let isCut = false;
  for (let isLast = false; !isLast; ) {
    const page = await client.admin(`/v1/tables/${table.name}/versions`, signal, request);
    for (const version of page.versions) {
      if (version.item || !version.isStart) rows.push({ ...version, change: describe(version, before) });
      before = version.item;
      request = { ...request, after: version.position };
    }
    isCut ||= rows.splice(0, rows.length - VERSIONS_MAX).length > 0;
    request = { ...request, from: String(page.from), to: String(page.to) };
    isLast = page.isLast;
  }
  return { rows, isCut };
}

function describe({ isStart, item }, before) {
  if (!item) return "Deleted";
  if (isStart) return "As at the start of the recovery window";
  if (!before) return "Created";
  const text = (value) => (value ? shorten(writeJson(plainItem({ value }).value), 40) : "nothing");
  return differences(before, item)
    .map((change) => `${change.name}: ${text(change.before)} → ${text(change.after)}`)
    .join(", ");
}
