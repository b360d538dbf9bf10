// Creates and changes one item, as a form or as JSON.

import { attributeNames } from "../api/attribute-names.js";
import { completeJson } from "../core/completion.js";
import { size } from "../core/format.js";
import { keyParameters } from "../core/item-link.js";
import { itemToTree, treeToItem } from "../core/item-tree.js";
import { isObject, parseJson, writeJson } from "../core/json.js";
import { fromPlain, plainItem } from "../core/plain.js";
import { parseRoute, tableLink } from "../core/routes.js";
import { jsonTokens } from "../core/syntax.js";
import { indexKeysOf, keysOf } from "../core/table.js";
import { attribute, checkItem, checkValue, columnsOf, itemSize, keyIdentity, keyOf } from "../core/values.js";
import { createCall, differences, saveCall } from "../core/write-call.js";
import { keep, recall } from "../ui/browser.js";
import { codeView, copyButton, showCode } from "../ui/code.js";
import { codeEditor } from "../ui/code-editor.js";
import { button, choice, textArea } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { fill, focusFirst, h } from "../ui/dom.js";
import { errorNotice, notice, toast } from "../ui/states.js";
import { deleteItems } from "./bulk.js";
import { historyView } from "./history.js";
import { treeForm } from "./tree-form.js";

const MODES = [
  ["form", "Form"],
  ["plain", "JSON"],
  ["typed", "DynamoDB JSON"],
  ["history", "History"],
];

/** Reads the item anew: the one in the results may be old, or a projection. `onChange` gets `[{before, after}]`. */
export async function editItem({ client, table, item, onChange }) {
  try {
    const stored = await getItem(client, table, item);
    // A second click came while the first one waited.
    if (document.querySelector("dialog[open]")) return;
    if (stored) return openEditor({ client, table, stored, draft: stored, onChange });
    onChange([{ before: item }]);
    toast("This item no longer exists.");
  } catch (error) {
    openDialog({ title: "The item cannot be read", body: errorNotice(error) });
  }
}

export const createItem = ({ client, table, onChange, draft = {} }) => openEditor({ client, table, draft, onChange });

export function viewItem(item) {
  const kinds = { JSON: () => writeJson(plainItem(item), "  "), "DynamoDB JSON": () => writeJson(item, "  ") };
  openDialog({ title: "Item", kind: "wide", body: codeView(kinds) });
}

async function getItem(client, table, item) {
  return (
    await client.call("GetItem", { TableName: table.name, Key: keyOf(item, keysOf(table)), ConsistentRead: true })
  ).Item;
}

function openEditor({ client, table, stored, draft, onChange }) {
  const keys = keysOf(table);
  const view = { mode: recall("editor", "form") };
  const [pane, sizeNote] = [h("div.editor"), h("span.muted.grow.size-note")];
  const moveNote = notice(
    "warn",
    "You have changed the key. Saving creates the item under the new key, and deletes the old one.",
  );
  let current;
  let isTouched = false;
  let reading = new AbortController();

  const showNotes = (item) => {
    sizeNote.textContent = `${size(itemSize(item))} of 400 KiB`;
    moveNote.hidden = !stored || keyIdentity(stored, keys) === keyIdentity(item, keys);
  };
  const putBack = (item) => write(item).then(dialog.close, dialog.showError);
  const paneOf = (item) => {
    if (view.mode === "form") return formPane(item, table);
    if (view.mode !== "history") return jsonPane(item, keys, view.mode === "typed", attributeNames(client, table));
    const options = { client, table, key: keyOf(stored, keys), stored, signal: reading.signal, onPutBack: putBack };
    return { element: historyView(options), read: () => item };
  };
  const show = (item) => {
    reading.abort();
    reading = new AbortController();
    current = { mode: view.mode, ...paneOf(item) };
    fill(pane, current.element);
    showNotes(item);
  };
  const attempt = (action) => () => {
    try {
      dialog.showError();
      action();
    } catch (error) {
      dialog.showError(error);
    }
  };
  const switchMode = () => {
    try {
      show(isTouched ? current.read() : draft);
      if (view.mode !== "history") keep("editor", view.mode);
    } finally {
      view.mode = current.mode;
      modes.querySelectorAll("input")[MODES.findIndex(([mode]) => mode === view.mode)].checked = true;
    }
  };
  const offered = MODES.filter(([mode]) => mode !== "history" || (stored && client.settings.hasAdminApi));
  const modes = choice("View", view, "mode", offered, attempt(switchMode));
  pane.addEventListener("input", () => {
    isTouched = true;
    try {
      showNotes(current.read());
    } catch {
      // Half-typed. Saving names the mistake.
    }
  });

  const hasChanges = () => {
    try {
      return isTouched && differences(draft, current.read()).length > 0;
    } catch {
      return true;
    }
  };
  const checked = () => checkItem(current.read(), keys, indexKeysOf(table));
  const callFor = (item) => (stored ? saveCall(table, stored, item) : createCall(table, item));
  const write = async (item) => {
    const call = callFor(item);
    if (!call) return;
    const isUpdate = call.operation === "UpdateItem";
    const input = isUpdate ? { ...call.input, ReturnValues: "ALL_NEW" } : call.input;
    const answer = await client.call(call.operation, input).catch((error) => Promise.reject(explained(error, call)));
    onChange([{ before: stored, after: isUpdate ? answer.Attributes : item }]);
    toast(stored ? "Item saved." : "Item created.");
  };
  const duplicate = () => {
    const item = current.read();
    dialog.close();
    createItem({ client, table, onChange, draft: item });
  };
  const onDeleted = (changes) => {
    dialog.close();
    onChange(changes);
  };
  const code = () =>
    showCode(client, [
      callFor(checked()) ?? { operation: "GetItem", input: { TableName: table.name, Key: keyOf(stored, keys) } },
    ]);
  const copied = () => current.text?.() ?? writeJson(plainItem(current.read()), "  ");

  const key = stored && keyParameters(stored, keys);
  const copyLink =
    key && copyButton(() => new URL(tableLink(table.name, "items", key), location.href).href, "Copy link");
  const similar = table.vectorIndexes
    .filter((index) => stored && attribute(stored, index.attribute))
    .map(({ name }, _, all) =>
      h(
        "a.button",
        { href: tableLink(table.name, "vectors", { index: name, ...key }) },
        all.length > 1 ? `Find similar in ${name}` : "Find similar",
      ),
    );

  show(draft);
  const restoreAddress = key && showInAddress(table, key);
  const dialog = openDialog({
    title: stored ? "Edit item" : "Create item",
    kind: "side",
    body: [
      h("div.row", modes, sizeNote, copyLink, copyButton(copied), button("Code", attempt(code), "quiet")),
      similar.length > 0 && h("div.row", similar),
      pane,
      moveNote,
    ],
    extras: stored && [
      button("Delete", () => deleteItems({ client, table, items: [stored], onChange: onDeleted }), "danger"),
      button("Duplicate", attempt(duplicate)),
    ],
    action: stored ? "Save" : "Create",
    onSubmit: async () => write(checked()),
    hasChanges,
    onClose: () => {
      reading.abort();
      restoreAddress?.();
    },
  });
  focusFirst(pane);
}

/** Adds the key to the address of the table's page. Returns the function that removes it. */
function showInAddress(table, key) {
  const before = location.hash;
  const { parts, parameters } = parseRoute(before);
  if (parts[0] !== "tables" || parts[1] !== table.name) return undefined;
  history.replaceState(null, "", tableLink(table.name, "items", { ...Object.fromEntries(parameters), ...key }));
  const own = location.hash;
  return () => location.hash === own && history.replaceState(null, "", before);
}

function formPane(item, table) {
  const keys = keysOf(table);
  const root = itemToTree(item, keys);
  const keyNodes = root.children.slice(0, keys.length);
  const read = () => {
    // A key that is still empty must not keep anybody from going on in JSON.
    const children = root.children.filter(
      (node) => !(keyNodes.includes(node) && node.text === "" && node.type === "N"),
    );
    return treeToItem({ ...root, children });
  };
  return { element: treeForm(root, table, keys), read };
}

function jsonPane(item, keys, isTyped, names) {
  const blankKeys = Object.fromEntries(keys.map(({ name, type }) => [name, { [type]: type === "N" ? "0" : "" }]));
  const all = { ...blankKeys, ...item };
  const ordered = Object.fromEntries(columnsOf([all], keys).map((name) => [name, attribute(all, name)]));
  const area = textArea({
    class: "json",
    "aria-label": "Item as JSON",
    value: writeJson(isTyped ? ordered : plainItem(ordered), "  "),
  });
  const read = () => {
    const json = parseJson(area.value);
    if (!isObject(json)) throw new Error("An item must be a JSON object.");
    const result = isTyped ? json : fromPlain(json, { M: all }).M;
    Object.entries(result).forEach(([name, value]) => checkValue(value, name));
    return result;
  };
  const hint =
    !isTyped && h("small.muted", "Sets and binary values keep their type. To add one, use the form or DynamoDB JSON.");
  const editor = codeEditor(area, jsonTokens, (text, caret) => completeJson(text, caret, names, isTyped));
  return { element: [editor, hint], read, text: () => area.value };
}

function explained(error, { operation }) {
  const failed = error.body?.CancellationReasons?.findIndex(({ Code }) => Code === "ConditionalCheckFailed") ?? -1;
  if (error.code !== "ConditionalCheckFailedException" && failed < 0) return error;
  if (operation === "PutItem" || failed === 0)
    return new Error("The table already has an item with this key. Nothing was saved.");
  return new Error(
    "Somebody else has changed or deleted this item since you opened it. Nothing was saved. Copy your version, then open the item again.",
  );
}
