// What is wrong with a cluster, in words, from `GET /v1/cluster`.

import { plural, size } from "./format.js";

/** The API says 2^64 - 1 if it does not know. */
export const lagOf = ({ lagEntries }) => (lagEntries > Number.MAX_SAFE_INTEGER ? undefined : lagEntries);

export const NODE_STATES = {
  Ready: "Ready",
  Bootstrapping: "Waiting",
  NotVoting: "Not voting",
  Unreachable: "Unreachable",
};

/** Each is `{level, what, advice}`, the worst first. The levels are `bad`, `warn` and `info`. */
export function findings({ nodes = [], groups = [], backupStore, formatLevel, needsStateChoice }) {
  const found = nodes.flatMap(nodeFindings);
  const add = (level, what, advice) => found.push({ level, what, advice });

  if (needsStateChoice) {
    found.unshift({
      level: "bad",
      what: "Volumes were rolled back, and the nodes cannot tell which state to continue from.",
      advice: "Nothing was erased. Start all nodes, and run: stator choose-state",
    });
  }
  const leaderless = groups.filter(({ leader }) => !leader).length;
  if (leaderless > 0) {
    add(
      "bad",
      `${plural(leaderless, "group has", "groups have")} no leader.`,
      "Their writes and strongly consistent reads fail until a majority of their replicas is back.",
    );
  }
  const short = groups.filter(({ leader, underReplicated }) => leader && underReplicated).length;
  if (short > 0) {
    add(
      "warn",
      `${plural(short, "group lacks", "groups lack")} an up-to-date replica.`,
      "They still serve requests. Do not stop another node now.",
    );
  }
  if (backupStore?.problem)
    add("warn", `Backups cannot be made: ${backupStore.problem}`, "Check the address and the key of the backup store.");
  for (const warning of backupStore?.warnings ?? [])
    add("warn", `${warning}.`, "To check all backups now, run: storage-node backup-store check");
  if (backupStore?.isUnknown) add("warn", "The state of the backups is unknown.", "The catalog needs a leader.");

  const versions = new Set(nodes.map(({ version }) => version).filter(Boolean));
  if (versions.size > 1)
    add("info", `The nodes run different versions: ${[...versions].join(", ")}.`, "That is normal during an upgrade.");
  else if (formatLevel > 0 && nodes.every((node) => node.newestFormatLevel > formatLevel)) {
    add(
      "info",
      `The cluster writes format level ${formatLevel}, and all nodes know a newer one.`,
      "Raise it when you no longer need to go back to the older release.",
    );
  }
  const rank = ({ level }) => ["bad", "warn", "info"].indexOf(level);
  return found.sort((left, right) => rank(left) - rank(right));
}

function nodeFindings({ name, state, reason, disk, isLeaving, unfitToLead, scrub, rollback }) {
  const found = [];
  const add = (level, what, advice) => found.push({ level, what: `${name} ${what}`, advice });
  const why = reason ? `: ${reason}` : ".";
  if (rollback) add("bad", `neither votes nor serves${why}`, "Keep its volume, and start all other nodes.");
  else if (state === "Unreachable" && reason?.includes("TLS"))
    add("bad", `cannot be called${why}`, "Its certificate has to name the host of its address. Keep its volume.");
  else if (state === "Unreachable")
    add(
      "bad",
      "does not answer.",
      "Check its process or pod, and its network. It catches up by itself when it is back.",
    );
  else if (state === "Bootstrapping")
    add(
      "warn",
      `waits for its peers${why}`,
      "Start the other nodes. A new cluster needs all of them, an existing one a majority.",
    );
  else if (state === "NotVoting")
    add("bad", `does not vote${why}`, `If its volume is lost, replace it: POST /v1/nodes/${name}/replace.`);
  else if (reason && !disk?.isShort && !scrub?.damage)
    add("warn", `reports a problem${why}`, "Its log has the details.");

  if (disk?.isShort)
    add(
      "bad",
      `has only ${size(disk.freeBytes)} of disk left, and refuses writes that add data.`,
      "Enlarge its volume, or delete data.",
    );
  else if (disk && disk.freeBytes < 2 * disk.reservedBytes) {
    add(
      "warn",
      `has ${size(disk.freeBytes)} of disk left.`,
      `Below ${size(disk.reservedBytes)} it refuses writes that add data.`,
    );
  }
  if (scrub?.damage) {
    const { description, repairWaitsFor } = scrub.damage;
    add(
      "bad",
      `has damaged data: ${description}`,
      repairWaitsFor ? `The repair waits: ${repairWaitsFor}` : "Its log tells how the repair goes.",
    );
  }
  if (unfitToLead) add("warn", `lets other nodes lead: ${unfitToLead}`, "It leads again when that has passed.");
  if (isLeaving) add("info", "is leaving the cluster.", "It gives its replicas to other nodes first.");
  return found;
}
