import { backupList } from "../tables/backups-tab.js";
import { h } from "../ui/dom.js";
import { muted, pageHeader } from "../ui/parts.js";

export const backupsPage = (page) => [
  pageHeader("Backups", muted("Of all tables, also of deleted ones")),
  h("div.card", backupList(page)),
];
