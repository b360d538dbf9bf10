// Saves results as a file.

import { BYTES_MAX, ITEMS_MAX, Reading } from "../api/reading.js";
import { count, plural, size } from "../core/format.js";
import { EXPORT_FORMATS } from "../core/item-export.js";
import { columnsOf } from "../core/values.js";
import { download, keep, recall } from "../ui/browser.js";
import { choice } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { toast } from "../ui/states.js";

export function exportItems({ name, keys, reading, shown, selected, hiddenColumns }) {
  const model = { scope: selected.length > 0 ? "selected" : "shown", format: recall("export", "typed") };
  const scopes = [
    selected.length > 0 && ["selected", `${count(selected.length)} selected`],
    ["shown", `${count(shown.length)} in the results`],
    !reading.isComplete && ["all", "Read and export all"],
  ].filter(Boolean);
  const formats = Object.entries(EXPORT_FORMATS).map(([format, { label, note }]) => [format, label, note]);
  const progress = h(
    "p.muted",
    { role: "status" },
    hiddenColumns.size > 0 && "CSV leaves out the columns that you have hidden.",
  );

  const readAll = async (signal) => {
    const all = new Reading(reading.client, reading.call);
    await all.readAll(signal, (read) => (progress.textContent = `${plural(read, "item")} read…`));
    if (all.isComplete) return all.items;
    throw new Error(
      `The limit here is ${count(ITEMS_MAX)} items or ${size(BYTES_MAX)}, and there are more. Use stator export.`,
    );
  };
  const onSubmit = async (signal) => {
    const items = { selected, shown }[model.scope] ?? (await readAll(signal));
    const { extension, write } = EXPORT_FORMATS[model.format];
    download(
      `${name}.${extension}`,
      write(
        items,
        columnsOf(items, keys).filter((column) => !hiddenColumns.has(column)),
      ),
    );
    keep("export", model.format);
    toast(`Exported ${plural(items.length, "item")}.`);
  };
  const body = [
    scopes.length > 1
      ? choice("Items", model, "scope", scopes)
      : h("p", `The results have ${plural(shown.length, "item")}.`),
    choice("Format", model, "format", formats),
    progress,
  ];
  openDialog({ title: "Export items", body, action: "Download", onSubmit });
}
