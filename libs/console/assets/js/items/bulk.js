// Changes of several items at once.

import { pages } from "../api/reading.js";
import { inParallel, writeBatches } from "../api/writing.js";
import { count, plural } from "../core/format.js";
import { Placeholders } from "../core/placeholders.js";
import { fromText, preview } from "../core/plain.js";
import { keysOf } from "../core/table.js";
import { keyOf, TYPE_NAMES } from "../core/values.js";
import { setCall } from "../core/write-call.js";
import { choice, field, select, textInput } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { h, region } from "../ui/dom.js";
import { withProgress } from "../ui/progress.js";
import { notice } from "../ui/states.js";

const LISTED_KEYS_MAX = 8;

const deleted = (done) => `Deleted ${plural(done, "item")}.`;

export function deleteItems({ client, table, items, onChange }) {
  const keys = items.map((item) => keyOf(item, keysOf(table)));
  const changes = [];
  const work = ({ signal, advance }) => {
    const remove = async (Key) => {
      await client.callPatiently("DeleteItem", { TableName: table.name, Key }, signal);
      changes.push({ before: Key });
      advance(1);
    };
    return inParallel(keys, remove, signal);
  };
  const listed = keys
    .slice(0, LISTED_KEYS_MAX)
    .map((key) => h("li", h("code", Object.values(key).map(preview).join(" / "))));
  openDialog({
    title: `Delete ${plural(items.length, "item")}?`,
    body: [
      h("ul", listed, keys.length > listed.length && h("li.muted", `and ${count(keys.length - listed.length)} more`)),
      h("p", "This cannot be undone."),
    ],
    action: "Delete",
    isDangerous: true,
    onSubmit: () => {
      withProgress({
        title: "Deleting items",
        total: keys.length,
        summary: deleted,
        work,
        onEnd: () => onChange(changes),
      });
    },
  });
}

export function setAttribute({ client, table, items, onChange }) {
  const model = { action: "set", name: "", type: "S", text: "" };
  const body = region("div.stack", (redraw) => [
    choice(
      "Action",
      model,
      "action",
      [
        ["set", "Set"],
        ["remove", "Remove"],
      ],
      redraw,
    ),
    field("Attribute", textInput(model, "name")),
    model.action === "set" && [
      field("Type", select(model, "type", Object.entries(TYPE_NAMES), redraw)),
      model.type !== "NULL" &&
        field("Value", textInput(model, "text"), "Maps, lists and sets are JSON. Binary values are base64."),
    ],
  ]);
  const onSubmit = () => {
    if (model.name === "") throw new Error("Name the attribute.");
    if (keysOf(table).some(({ name }) => name === model.name))
      throw new Error("A key cannot be changed for several items at once.");
    const value = model.action === "set" ? fromText(model.type, model.text, model.name) : undefined;
    const changes = [];
    const update = async (item, signal) => {
      const { operation, input } = setCall(table, item, model.name, value);
      try {
        return (await client.callPatiently(operation, { ...input, ReturnValues: "ALL_NEW" }, signal)).Attributes;
      } catch (error) {
        if (error.code === "ConditionalCheckFailedException") return undefined;
        throw error;
      }
    };
    const work = async ({ signal, advance }) => {
      const step = async (before) => {
        const after = await update(before, signal);
        changes.push({ before, after });
        if (after) advance(1);
        else advance(0, 1);
      };
      await inParallel(items, step, signal);
      const gone = changes.filter(({ after }) => !after).length;
      return gone > 0 && notice("warn", `${plural(gone, "item")} no longer existed.`);
    };
    const summary = (done) => `Changed ${plural(done, "item")}.`;
    withProgress({ title: "Changing items", total: items.length, summary, work, onEnd: () => onChange(changes) });
  };
  openDialog({ title: `Change ${plural(items.length, "item")}`, body, action: "Apply", onSubmit });
}

/** Scans the keys and deletes them, so the table, its settings and its stream stay. */
export function deleteAllItems(client, table, onEnd) {
  const placeholders = new Placeholders();
  const ProjectionExpression = keysOf(table)
    .map(({ name }) => placeholders.name(name))
    .join(", ");
  const input = { TableName: table.name, ProjectionExpression, ConsistentRead: true, ...placeholders.members() };
  const work = async ({ signal, advance }) => {
    for await (const { Items } of pages(client, { operation: "Scan", input }, signal)) {
      await writeBatches(
        client,
        table.name,
        Items.map((Key) => ({ DeleteRequest: { Key } })),
        { signal, onWritten: advance },
      );
    }
  };
  withProgress({ title: "Deleting all items", summary: deleted, work, onEnd });
}

/** DescribeTable's count can be hours old. */
export function countItems(client, table) {
  const work = async ({ signal, advance }) => {
    for await (const { Count } of pages(
      client,
      { operation: "Scan", input: { TableName: table.name, Select: "COUNT" } },
      signal,
    )) {
      advance(Count);
    }
    return h("p.muted", "The scan has reached the end of the table.");
  };
  openDialog({
    title: "Count items",
    body: h("p", "Counting scans the whole table, and uses as much read capacity as reading all items."),
    action: "Count",
    onSubmit: () => {
      withProgress({ title: "Counting items", summary: (done) => `Counted ${plural(done, "item")}.`, work });
    },
  });
}
