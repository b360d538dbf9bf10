// @ts-check
// A table's replicas in other Regions.

import { describeTable } from "../api/tables.js";
import { isRefused } from "../core/access.js";
import { elapsed } from "../core/format.js";
import { checkedRegion } from "../core/table.js";
import { button, field, textInput } from "../ui/controls.js";
import { h, newId } from "../ui/dom.js";
import { badge, card, dataTable, muted, statusBadge } from "../ui/parts.js";
import { emptyState, notice, polled } from "../ui/states.js";
import { callDialog, nameConfirmation } from "./change.js";

const POLL_SECONDS = 2;
const STATES = {
  Active: ["Active", "good"],
  CatchingUp: ["Catching up", "warn"],
  Creating: ["Creating", "warn"],
  Repairing: ["Repairing", "warn"],
  WaitingForPeer: ["Waiting for peer", "warn"],
  Unreachable: ["Unreachable", "bad"],
  Stopped: ["Stopped", "bad"],
};

/** @param {import("../app.js").Page & {table: {name: string}, reload: Function, setActions: Function}} page */
export function globalTab(page) {
  const { client, table } = page;
  let refusal;
  let freePeers = [];
  const list = polled(page.signal, POLL_SECONDS, async (signal) => {
    const [{ description }, replication] = await Promise.all([
      describeTable(client, table.name, signal),
      refusal ?? readReplication(client, signal),
    ]);
    const { report, problem } = replication;
    if (replication.isRefused) refusal = replication;
    const { Replicas = [] } = description;
    freePeers = (report?.peers ?? [])
      .map(({ region }) => region)
      .filter((region) => !Replicas.some(({ RegionName }) => RegionName === region));
    if (Replicas.length === 0)
      return {
        content: emptyState(
          "No replicas",
          "A replica is this table in another Region. Every Region accepts writes, and sends them to the others.",
        ),
      };
    return {
      content: [
        problem && h("div.slot", notice("warn", `Lag and last contact are unknown: ${problem}`)),
        replicaTable(page, Replicas, report),
      ],
    };
  });
  page.setActions(button("Add replica", () => addReplica(page, freePeers), "primary"));
  return card("Replicas", muted(`As seen from ${client.region}`), list);
}

/** @returns {Promise<{report?: object, problem?: string, isRefused?: boolean}>} Empty without the admin API. */
async function readReplication(client, signal) {
  if (!client.settings.hasAdminApi) return {};
  try {
    const report = await client.admin("/v1/replication", signal);
    // `dev` serves several Regions on one port.
    return report.region === client.region ? { report } : { problem: `the admin API reports only ${report.region}.` };
  } catch (error) {
    signal.throwIfAborted();
    return { problem: error.message, isRefused: isRefused(error) };
  }
}

function replicaTable(page, replicas, report) {
  const reported = report?.tables?.find(({ name }) => name === page.table.name)?.replicas ?? [];
  const reason = (text) => text && h("small.reason", text);
  const time = (seconds, suffix = "") => (typeof seconds === "number" ? elapsed(seconds) + suffix : muted("Unknown"));
  const row = ({ RegionName, ReplicaStatus, ReplicaStatusDescription }) => {
    const {
      state = "Unknown",
      lagSeconds,
      lastContactSeconds,
      problem,
    } = reported.find(({ region }) => region === RegionName) ?? {};
    const replication = [
      [badge(...(STATES[state] ?? [state])), problem !== ReplicaStatusDescription && reason(problem)],
      time(lagSeconds),
      time(lastContactSeconds, " ago"),
    ];
    return [
      h("strong", RegionName),
      [ReplicaStatus ? statusBadge(ReplicaStatus) : badge("Unknown"), reason(ReplicaStatusDescription)],
      ...(report ? replication : []),
      button("Delete", () => deleteReplica(page, RegionName), "quiet danger", {
        "aria-label": `Delete the replica in ${RegionName}`,
        "data-id": RegionName,
        disabled: ReplicaStatus === "DELETING",
      }),
    ];
  };
  return dataTable(
    ["Region", "Status", ...(report ? ["Replication", "Lag#", "Last contact#"] : []), ""],
    replicas.map(row),
  );
}

const replicaCalls = (table, action, RegionName) => [
  { operation: "UpdateTable", input: { TableName: table.name, ReplicaUpdates: [{ [action]: { RegionName } }] } },
];

function addReplica({ client, table, reload }, peers) {
  const model = { region: peers.length === 1 ? peers[0] : "" };
  const suggestions = h(
    "datalist",
    { id: newId() },
    peers.map((value) => h("option", { value })),
  );
  callDialog(client, {
    title: "Add replica",
    fields: [
      field("Region", textInput(model, "region", { list: suggestions.id })),
      suggestions,
      h(
        "p",
        `That Region gets a table ${table.name} with all items. Its writes also change this table.`,
        !table.streamView && " The table's stream is turned on.",
      ),
    ],
    calls: () => replicaCalls(table, "Create", checkedRegion(model)),
    action: "Add replica",
    done: "The replica is being created.",
    onDone: reload,
  });
}

function deleteReplica({ client, table, reload }, region) {
  const confirmation = nameConfirmation(region);
  callDialog(client, {
    title: `Delete the replica in ${region}?`,
    fields: [
      h("p", `This deletes ${table.name} and its items in ${region}. The other Regions keep theirs.`),
      confirmation.field,
    ],
    calls: () => replicaCalls(table, "Delete", region),
    check: confirmation.check,
    action: "Delete replica",
    isDangerous: true,
    done: "The replica is being deleted.",
    onDone: reload,
  });
}
