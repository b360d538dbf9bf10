// Dialogs that change a table. Each shows what it will do as a command and as a manifest.

import { runCalls } from "../api/tables.js";
import { FieldError } from "../core/field-error.js";
import { tableManifest } from "../core/manifest.js";
import { checkTable, isProvisioned } from "../core/table.js";
import { changeCalls } from "../core/table-calls.js";
import { cliKind, codeView } from "../ui/code.js";
import { field, textInput } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { toast } from "../ui/states.js";

/**
 * `calls` and `manifest` are functions that throw while the form is not complete. `check` throws only at the end.
 * @param {object} client
 * @param {{title: string, fields: unknown[], calls: Function, manifest?: object, check?: Function, action: string,
 *   isDangerous?: boolean, done: string, onDone: Function}} options
 */
export function callDialog(client, { title, fields, calls, manifest, check, action, isDangerous, done, onDone }) {
  const code = codeView({ ...cliKind(client, calls), ...manifest });
  const body = [h("div.stack", { oninput: code.refresh }, fields), code];
  const onSubmit = async (signal) => {
    check?.();
    await runCalls(client, calls(), signal).catch((error) => {
      if (error.done) onDone();
      throw error;
    });
    toast(done);
    onDone();
  };
  openDialog({ title, kind: "medium", body, action, isDangerous, onSubmit });
}

/** `edit` gets a copy of the table, and returns the fields that change it. `page` is that of the table. */
export function changeTable(page, { title, edit, action = "Save", isDangerous, check }) {
  const { client, table, description, reload } = page;
  const draft = structuredClone(table);
  const fields = edit(draft);
  const checked = () => {
    checkTable(draft);
    return draft;
  };
  const calls = () => {
    const found = changeCalls(table, checked(), description.TableArn);
    if (found.length === 0) throw new Error("Nothing has been changed.");
    return found;
  };
  const manifest = { Manifest: () => manifestNote(page) + tableManifest(checked(), table) };
  callDialog(client, {
    title,
    fields,
    calls,
    manifest,
    check,
    action,
    isDangerous,
    done: "Table changed.",
    onDone: reload,
  });
}

/** A comment on what the table has and its manifest lacks. */
export function manifestNote(page) {
  const missing = unmodelled(page);
  return missing.length > 0 ? `# Not included: ${missing.join(", ")}.\n` : "";
}

/** The settings that a table has or may have, and that the console's `table` lacks. */
export const unmodelled = ({ table, description, unknown }) =>
  [
    description.Replicas?.length > 0 && "replicas",
    unknown.timeToLive && "TTL",
    unknown.recovery && "recovery",
    unknown.tags && "tags",
    unknown.scaling && isProvisioned(table) && "auto scaling",
  ].filter(Boolean);

/** A field into which the name must be typed, and the check of it. */
export function nameConfirmation(name) {
  const model = { typed: "" };
  const check = () => {
    if (model.typed.trim() !== name) throw new FieldError(model, "typed", `Type ${name} to confirm.`);
  };
  return { field: field(`Type ${name} to confirm`, textInput(model, "typed")), check };
}
