// Prepares the answer of `GET /v1/cluster` for display. The server decides what is wrong.

/** The API says 2^64 - 1 if it does not know. */
export const lagOf = ({ lagEntries }) => (lagEntries > Number.MAX_SAFE_INTEGER ? undefined : lagEntries);

export const NODE_STATES = {
  Ready: "Ready",
  Bootstrapping: "Waiting",
  NotVoting: "Not voting",
  Unreachable: "Unreachable",
};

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
