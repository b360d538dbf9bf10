// Prepares the answer of `GET /v1/cluster` for display. The server decides what is wrong.

/** The API says 2^64 - 1 if it does not know. */
export const lagOf = ({ lagEntries }) => (lagEntries > Number.MAX_SAFE_INTEGER ? undefined : lagEntries);

const NODE_STATES = {
  Ready: ["Ready", "good"],
  Bootstrapping: ["Not ready", "warn"],
  NotVoting: ["Not voting", "bad"],
  Unreachable: ["No answer", "bad"],
};

/** The label, as in `stator status`, and its level. */
export const nodeState = ({ state, rollback }) =>
  rollback ? ["Stays out", "bad"] : (NODE_STATES[state] ?? [state, "bad"]);

const SPACE_KINDS = {
  Items: "Items",
  Indexes: "Indexes",
  Stream: "Stream",
  IndexBacklog: "Index backlog",
  ChangeLog: "Change log",
  Garbage: "Deleted and overwritten rows",
  RaftLog: "Raft log",
  OtherFiles: "Other files",
};

/** Names one use of a node's disk space, as `stator status --space` does. */
export function spaceLabel({ kind, table = undefined, isDeleted = false }) {
  const owner = table && ` of ${isDeleted ? "the deleted table " : ""}${table}`;
  return (SPACE_KINDS[kind] ?? "Internal data") + (owner ?? "");
}

const LEVELS = { error: "bad", warning: "warn", note: "info" };

const UNREPORTED = {
  severity: "warning",
  what: "this server's release does not report the cluster's health",
  remedy: "run stator status",
};

/** Each is `{level, what, advice}`, in the server's order. The levels are `bad`, `warn` and `info`. */
export const findings = (status) =>
  (status.findings ?? [UNREPORTED]).map(({ severity, what, remedy }) => ({
    level: LEVELS[severity] ?? "warn",
    what,
    advice: `To do: ${remedy}`,
  }));

/** The label and level of the sidebar's badge. Undefined for a healthy cluster. */
export function healthMark(status) {
  const down = (status.nodes ?? []).filter(({ state }) => state === "Unreachable").length;
  if (down > 0) return [`${down} down`, "bad"];
  const levels = findings(status).map(({ level }) => level);
  if (levels.includes("bad")) return ["Error", "bad"];
  return levels.includes("warn") ? ["Warning", "warn"] : undefined;
}
