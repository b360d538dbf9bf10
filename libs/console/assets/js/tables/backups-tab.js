import { listBackups } from "../api/tables.js";
import { dateTime, localDateTime, plural, size, words } from "../core/format.js";
import { backupManifest } from "../core/manifest.js";
import { link, tableLink } from "../core/routes.js";
import { checkName } from "../core/table.js";
import { button, choice, field, textInput } from "../ui/controls.js";
import { h, region } from "../ui/dom.js";
import { card, dataTable, facts, muted, statusBadge } from "../ui/parts.js";
import { emptyState, errorNotice, notice, polled } from "../ui/states.js";
import { callDialog, changeTable } from "./change.js";
import { recoveryField } from "./fields.js";
import { exportToBucket } from "./transfer-dialogs.js";

const RESTORE_NOTE = "The items go into a new table. Its stream, TTL and tags are not restored.";

export function backupsTab(page) {
  const list = backupList(page, page.table.name);
  page.setActions(button("Create backup", () => createBackup(page, list.reload), "primary"));
  return [recoveryCard(page), card("Backups", null, list)];
}

/** Of one table, or without a name of all, deleted ones included. It follows backups that are being made. */
export function backupList(page, tableName) {
  const element = polled(page.signal, 30, async (signal) => {
    const backups = await listBackups(page.client, tableName, signal);
    backups.sort((left, right) => right.BackupCreationDateTime - left.BackupCreationDateTime);
    return {
      content: backupTable(page, backups, !tableName, element.reload),
      isChanging: backups.some(({ BackupStatus }) => BackupStatus === "CREATING"),
    };
  });
  return element;
}

function backupTable(page, backups, showsTable, reload) {
  if (backups.length === 0)
    return emptyState("No backups", [
      "A backup is a point-in-time copy of a table. It stays when the table is deleted.",
      showsTable && " Create one on a table's Backups tab.",
    ]);
  const row = (backup) => [
    backup.BackupName,
    ...(showsTable ? [backup.TableName] : []),
    statusBadge(backup.BackupStatus),
    words(backup.BackupType),
    dateTime(backup.BackupCreationDateTime),
    size(backup.BackupSizeBytes),
    [
      button("Restore", () => restoreBackup(page, backup), "quiet", { disabled: backup.BackupStatus !== "AVAILABLE" }),
      button("Delete", () => deleteBackup(page, backup, reload), "quiet danger"),
    ],
  ];
  return dataTable(
    ["Name", ...(showsTable ? ["Table"] : []), "Status", "Type", "Created", "Size#", ""],
    backups.map(row),
  );
}

function recoveryCard(page) {
  const { table, recovery, unknown } = page;
  const title = "Point-in-time recovery";
  if (unknown.recovery) return card(title, null, errorNotice(unknown.recovery));
  const isOn = table.recoveryDays !== null;
  const edit = (draft) => [
    recoveryField(Object.assign(draft, { recoveryDays: table.recoveryDays ?? 35 })),
    isOn &&
      notice(
        "warn",
        "An empty field turns recovery off. With that, or with fewer days, earlier times can no longer be restored.",
      ),
  ];
  const change = button(isOn ? "Change" : "Turn on", () => changeTable(page, { title, edit }));
  if (!isOn)
    return card(
      title,
      change,
      h("p.padded.muted", "Off. With recovery, you can restore the table as it was at any second of up to 35 days."),
    );
  const moment = (seconds) => (seconds ? dateTime(seconds) : muted("Not yet"));
  return card(
    title,
    [
      change,
      button("Export to a bucket", () =>
        exportToBucket(page, [table.name], () => (location.hash = link(["transfers"]))),
      ),
      button("Restore to a point in time", () => restoreMoment(page)),
    ],
    facts([
      ["Period", plural(table.recoveryDays, "day")],
      ["Earliest moment", moment(recovery.EarliestRestorableDateTime)],
      ["Latest moment", moment(recovery.LatestRestorableDateTime)],
    ]),
  );
}

function createBackup({ client, table }, onDone) {
  const model = {
    name: `${table.name.slice(0, 230)}-${localDateTime(Date.now() / 1000)
      .replace(/[-:]/g, "")
      .replace(" ", "-")}`,
  };
  const input = () => {
    checkName(model, "backup");
    return { TableName: table.name, BackupName: model.name };
  };
  callDialog(client, {
    title: "Create backup",
    fields: field("Backup name", textInput(model, "name"), "Clients can go on writing meanwhile."),
    calls: () => [{ operation: "CreateBackup", input: input() }],
    manifest: { Manifest: () => backupManifest(input()) },
    action: "Create backup",
    done: "The backup has begun.",
    onDone,
  });
}

function deleteBackup({ client }, { BackupArn, BackupName }, onDone) {
  callDialog(client, {
    title: `Delete the backup ${BackupName}?`,
    fields: h("p", "This cannot be undone."),
    calls: () => [{ operation: "DeleteBackup", input: { BackupArn } }],
    action: "Delete backup",
    isDangerous: true,
    done: "Backup deleted.",
    onDone,
  });
}

function restoreBackup(page, { BackupArn, BackupName, TableName }) {
  restore(page, {
    title: `Restore ${BackupName}`,
    source: TableName,
    operation: "RestoreTableFromBackup",
    input: () => ({ BackupArn }),
  });
}

function restoreMoment(page) {
  const source = page.table.name;
  const model = { when: "latest", time: localDateTime(Date.now() / 1000).replace(" ", "T") };
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const fields = region("div.stack", (redraw) => [
    choice(
      "Moment",
      model,
      "when",
      [
        ["latest", "Latest moment"],
        ["chosen", "Choose a time"],
      ],
      redraw,
    ),
    model.when === "chosen" &&
      field("Time", textInput(model, "time", { type: "datetime-local", step: 1 }), `In your time zone, ${zone}.`),
  ]);
  const input = () => {
    if (model.when === "latest") return { SourceTableName: source, UseLatestRestorableTime: true };
    const RestoreDateTime = new Date(model.time).getTime() / 1000;
    if (Number.isNaN(RestoreDateTime)) throw new Error("Enter a date and a time.");
    return { SourceTableName: source, RestoreDateTime };
  };
  restore(page, { title: "Restore to a point in time", source, operation: "RestoreTableToPointInTime", input, fields });
}

function restore({ client, tableList }, { title, source, operation, input, fields }) {
  const model = { name: `${source.slice(0, 240)}-restored` };
  const calls = () => {
    checkName(model, "table");
    return [{ operation, input: { TargetTableName: model.name, ...input() } }];
  };
  const onDone = () => {
    tableList.refresh();
    location.hash = tableLink(model.name);
  };
  const name = field("Name of the new table", textInput(model, "name"), RESTORE_NOTE);
  callDialog(client, {
    title,
    fields: [name, fields],
    calls,
    action: "Restore",
    done: "The restore has begun.",
    onDone,
  });
}
