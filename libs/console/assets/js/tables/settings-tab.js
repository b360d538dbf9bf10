import { isDenied } from "../core/access.js";
import { count, dateTime, plural, size, words } from "../core/format.js";
import { objectName, tableManifest } from "../core/manifest.js";
import { link } from "../core/routes.js";
import { DIRECTIONS } from "../core/scaling.js";
import { globalIndexes, isProvisioned } from "../core/table.js";
import { createCalls } from "../core/table-calls.js";
import { countItems, deleteAllItems } from "../items/bulk.js";
import { cliKind, codeView } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { badge, card, facts, keyLabel, muted } from "../ui/parts.js";
import { notice, whyButton } from "../ui/states.js";
import { callDialog, changeTable, manifestNote, nameConfirmation } from "./change.js";
import { capacityFields, classField, encryptionFields, protectionField, streamField, tagFields, ttlField } from "./fields.js";

export function settingsTab(page) {
  const { client, table, description, unknown, setActions } = page;
  setActions(
    h("a.button", { href: link(["create"], { like: table.name }) }, "Create similar"),
    button("Delete all items", () => confirmEmptying(page, page.reload), "danger"),
    button("Delete table", () => deleteTable(page), "danger"),
  );
  const setting = (name, value, edit, error) => {
    const change = button("Change", () => changeTable(page, { title: name, edit }), "quiet", {
      "aria-label": `Change ${name}`,
    });
    if (isDenied(error)) return [name, h("div.setting", muted("No access"), whyButton(error))];
    return [name, error ? muted(`Unknown: ${error.message}`) : h("div.setting", h("div", value), change)];
  };
  const off = () => muted("Off");
  const streamFields = (draft) => [
    streamField(draft),
    table.streamView && notice("warn", "A change ends the current stream. Its readers must move to the new one."),
  ];
  const capacity = (draft) => capacityFields(draft, { listsIndexes: true });
  const tags = table.tags.map(({ key, value }) => badge(value ? `${key}: ${value}` : key));

  const general = facts([
    ["Partition key", keyLabel(table.partitionKey)],
    ["Sort key", keyLabel(table.sortKey)],
    [
      "Items",
      h(
        "div.setting",
        h("div", count(description.ItemCount), muted(" at the last count")),
        button("Count now", () => countItems(client, table), "quiet"),
      ),
    ],
    ["Size", size(description.TableSizeBytes)],
    ["Created", dateTime(description.CreationDateTime)],
    ["ARN", h("code", description.TableArn)],
    table.streamView && ["Stream ARN", h("code", description.LatestStreamArn)],
  ]);
  const settings = facts([
    setting("Capacity", capacityText(table, table.capacity), capacity),
    isProvisioned(table) && setting("Auto scaling", scalingLines(table) ?? off(), capacity, unknown.scaling),
    setting("Stream", table.streamView ? words(table.streamView) : off(), streamFields),
    setting("Time to live", table.ttlAttribute ? h("code", table.ttlAttribute) : off(), ttlField, unknown.timeToLive),
    setting("Deletion protection", table.isProtected ? "On" : off(), protectionField),
    setting("Table class", words(table.tableClass), classField),
    setting("Encryption key", encryptionText(table), encryptionFields),
    setting("Tags", tags.length > 0 ? h("div.row.snug", tags) : muted("None"), tagFields, unknown.tags),
  ]);
  const code = codeView({
    Manifest: () => manifestNote(page) + tableManifest(table),
    ...cliKind(client, () => createCalls(table)),
  });
  return h("div.two-columns", h("div.stack", card("General", null, general), card("Settings", null, settings)), code);
}

const encryptionText = ({ encryption, ownKey }) =>
  ({ master: "The master key, if the cluster has one", managed: "Managed key" })[encryption] ?? h("code", ownKey);

export function capacityText(table, { read, write, readMax, writeMax }) {
  if (isProvisioned(table)) return `${count(read)} read, ${plural(write, "write unit")}`;
  const limits = [readMax && `${count(readMax)} read`, writeMax && `${count(writeMax)} write`].filter(Boolean);
  return limits.length > 0 ? `On-demand, at most ${limits.join(" and ")} units` : "On-demand";
}

/** Undefined if nothing scales. */
function scalingLines(table) {
  const lines = [table, ...globalIndexes(table)].flatMap((part) =>
    DIRECTIONS.filter((direction) => part.capacity.scaling[direction]).map((direction) => {
      const { min, max, percent } = part.capacity.scaling[direction];
      const target = percent === null ? "no tracking" : `target ${percent}%`;
      return h(
        "div",
        part !== table && `${part.name}: `,
        `${count(min)} to ${count(max)} ${direction} units, ${target}`,
      );
    }),
  );
  return lines.length > 0 ? lines : undefined;
}

function confirmEmptying({ client, table, description }, onEnd) {
  const { field, check } = nameConfirmation(table.name);
  const onSubmit = () => {
    check();
    deleteAllItems(client, table, onEnd);
  };
  const body = [
    h(
      "p",
      "This deletes every item of the table, regardless of any query or filter. It uses capacity and cannot be undone. The table and its settings stay.",
    ),
    description.Replicas?.length > 0 &&
      notice("warn", "This is a global table. The items are deleted in all its Regions."),
    field,
  ];
  openDialog({
    title: `Delete all items of ${table.name}?`,
    body,
    action: "Delete all items",
    isDangerous: true,
    onSubmit,
  });
}

function deleteTable({ client, table, tableList }) {
  const title = `Delete ${table.name}?`;
  if (table.isProtected)
    return openDialog({ title, body: notice("info", "This table has deletion protection. Turn it off first.") });
  const { field, check } = nameConfirmation(table.name);
  const object = `tables.stator.dev ${objectName(table.name)}`;
  const kubectl = () =>
    `# For a table that was made from a manifest. Without the annotation its data would stay.\nkubectl annotate ${object} services.k8s.aws/deletion-policy=delete --overwrite\nkubectl delete ${object}\n`;
  return callDialog(client, {
    title,
    fields: [
      h("p", "All items and indexes are deleted with it. Its backups stay."),
      scalingLines(table) && h("p", "Its auto scaling stays too, and applies to a new table of this name."),
      field,
    ],
    calls: () => [{ operation: "DeleteTable", input: { TableName: table.name } }],
    manifest: { kubectl },
    check,
    action: "Delete table",
    isDangerous: true,
    done: `Deleted ${table.name}.`,
    onDone: () => {
      tableList.refresh();
      location.hash = link(["tables"]);
    },
  });
}
