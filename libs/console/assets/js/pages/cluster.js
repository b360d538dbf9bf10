import { count, dateTime, elapsed, plural, size, timeOfDay } from "../core/format.js";
import { findings, lagOf, nodeState, spaceLabel } from "../core/health.js";
import { fill, h } from "../ui/dom.js";
import { badge, card, dataTable, facts, figures, meter, muted, pageHeader } from "../ui/parts.js";
import { notice, poll, spinner } from "../ui/states.js";
import { noAdminApi } from "./live-charts.js";

const POLL_SECONDS = 3;
const SHOWN_USES = 4;

export function clusterPage(page) {
  if (!page.client.settings.hasAdminApi) return [pageHeader("Cluster"), noAdminApi("a cluster")];
  const { updated, elements } = followCluster(page, clusterView);
  return [pageHeader("Cluster", updated), elements];
}

/** Keeps `render(status)` up to date. `updated` shows the time of the last answer. */
export function followCluster({ health, signal }, render) {
  const [content, updated] = [h("div.stack", spinner()), muted()];
  let shown;
  const step = async () => {
    const status = await health.read(signal).catch((error) => {
      // What was true a while ago must not look like the present.
      content.classList.add("stale");
      if (!shown) fill(content);
      throw error;
    });
    content.classList.remove("stale");
    updated.textContent = `As of ${timeOfDay(Date.now() / 1000)}`;
    const next = h("div", render(status));
    // Drawing anew would end a selection of text.
    if (next.textContent === shown) return;
    shown = next.textContent;
    fill(content, [...next.children]);
  };
  return { updated, elements: [poll(signal, POLL_SECONDS, step), content] };
}

export function healthNotices(status) {
  const found = findings(status);
  const isSlow = status.findings?.some(({ action }) => action?.kind === "reduceLoad");
  return h(
    "section.stack.tight",
    { "aria-label": "Health" },
    found.every(({ level }) => level === "info") &&
      notice(
        "good",
        h("strong", isSlow ? "Nothing fails, but the load makes requests slow. " : "Nothing is wrong. "),
        "Every node is ready, and every group has a leader and all its replicas.",
      ),
    found.map(({ level, what, advice }) => notice(level, h("strong", what), h("div", advice))),
  );
}

export function healthFigures({ nodes = [], groups = [], encryption = undefined }) {
  const replicated = groups.filter(({ leader, underReplicated }) => leader && !underReplicated);
  const hasOneCopy = groups.length > 0 && groups.every(({ voters }) => voters.length === 1);
  const ready = nodes.filter(({ state }) => state === "Ready");
  const share = (some, all) => [`${some.length} of ${all.length}`, some.length < all.length ? "warn" : undefined];
  return [
    ["Nodes ready", ...share(ready, nodes)],
    hasOneCopy ? ["Copies of the data", "1"] : ["Groups fully replicated", ...share(replicated, groups)],
    ["Encryption at rest", encryption?.state ?? "Unknown"],
  ];
}

function clusterView(status) {
  const { nodes = [], groups = [], encryption } = status;
  const racks = [...new Set(nodes.map(({ rack }) => rack))].sort();
  const rackView = (rack) =>
    h(
      "div.stack.tight",
      h("h2.minor", rack ? `Rack ${rack}` : "No rack"),
      nodes.filter((node) => node.rack === rack).map((node) => nodeCard(node, groups)),
    );
  return [
    healthNotices(status),
    figures([
      ...healthFigures(status),
      ["Racks", count(racks.length)],
      ["Region", status.region || "–"],
      ["Format level", status.formatLevel || "–"],
    ]),
    encryption &&
      muted(
        `Encryption at rest: ${encryption.message}.`,
        encryption.mayHoldPlainRemnants && " Older files may contain plain text.",
      ),
    h("div.racks", racks.map(rackView)),
    groups.length > 0 && card("Replica groups", muted(`Cluster ${status.clusterId}`), groupTable(nodes, groups)),
  ];
}

const useView = (used) => h("div", `${spaceLabel(used)}: ${size(used.sizeBytes)}`);

function nodeCard({ name, state, rollback, version, disk, space, replicas, isLeaving, scrub }, groups) {
  const diskView = disk && [
    `${size(disk.freeBytes)} free of ${size(disk.sizeBytes)}`,
    meter("Disk used", 1 - disk.freeBytes / disk.sizeBytes, disk.isShort ? "bad" : ""),
  ];
  return card(
    name,
    [isLeaving && badge("Leaving", "info"), badge(...nodeState({ state, rollback }))],
    facts([
      ["Leads", plural(groups.filter(({ leader }) => leader === name).length, "group")],
      ["Replicas", count(replicas)],
      ["Disk", diskView ?? muted(state === "Ready" ? "In memory" : "Unknown")],
      space && ["Largest", space.uses.slice(0, SHOWN_USES).map(useView)],
      space?.fullInSeconds > 0 && ["Full in", `${elapsed(space.fullInSeconds)} at this rate`],
      ["Version", version || muted("Unknown")],
      scrub?.last && ["Data checked", dateTime(scrub.last.endedAtMillis / 1000)],
    ]),
  );
}

function groupTable(nodes, groups) {
  const replica = ({ leader, voters }, name) => {
    const voter = voters.find((found) => found.name === name);
    if (!voter) return muted("–");
    if (leader === name) return badge("Leader", "info");
    const lag = lagOf(voter);
    if (lag === undefined) return badge("Unknown", "bad");
    const behind = `${plural(lag, "entry", "entries")} behind`;
    if (voter.caughtUp) return muted(lag === 0 ? "Up to date" : behind);
    return badge(lag === 0 ? "No contact" : behind, "warn");
  };
  const state = ({ leader, underReplicated, voters }) => {
    if (!leader) return badge("No leader", "bad");
    if (underReplicated) return badge("Lacks a replica", "warn");
    return voters.length === 1 ? badge("One copy", "info") : badge("Fully replicated", "good");
  };
  const row = (group) => [
    group.groupId === 0 ? "0 (catalog)" : String(group.groupId),
    state(group),
    ...nodes.map(({ name }) => replica(group, name)),
  ];
  return dataTable(["Group", "State", ...nodes.map(({ name }) => name)], groups.map(row));
}
