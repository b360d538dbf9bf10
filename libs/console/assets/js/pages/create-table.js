import { describeFully, runCalls } from "../api/tables.js";
import { FieldError } from "../core/field-error.js";
import { tableManifest } from "../core/manifest.js";
import { link, tableLink } from "../core/routes.js";
import { checkTable, emptyIndex, emptyKey, emptyTable } from "../core/table.js";
import { createCalls } from "../core/table-calls.js";
import { unmodelled } from "../tables/change.js";
import * as fields from "../tables/fields.js";
import { cliKind, codeView } from "../ui/code.js";
import { addButton, choice, field, form, iconButton, submitButton, textInput } from "../ui/controls.js";
import { fill, h, region } from "../ui/dom.js";
import { clearFieldError, showFieldError } from "../ui/field-errors.js";
import { card, pageHeader } from "../ui/parts.js";
import { errorNotice, loaded, notice, toast } from "../ui/states.js";

const INDEX_KINDS = [
  ["global", "Global", "Recommended. Any keys; can be added and deleted later."],
  ["local", "Local", "Only for strongly consistent reads. Can never be deleted."],
];

export function createTablePage(page) {
  const like = page.parameters.get("like");
  const similar = async () => {
    const found = await describeFully(page.client, like, page.signal);
    const left = ["items", "resource policy", "contributor insights", ...unmodelled(found)];
    return [
      h("div.slot", notice("info", `The form has the settings of ${like}. It does not copy: ${left.join(", ")}.`)),
      tableForm(page, { ...found.table, name: `${like}-copy` }),
    ];
  };
  return [pageHeader("Create table"), like ? loaded(page.signal, similar) : tableForm(page, emptyTable())];
}

function tableForm({ client, tableList, signal }, table) {
  const checked = () => {
    for (const index of table.indexes) if (index.kind === "local") index.partitionKey = table.partitionKey;
    checkTable(table);
    return table;
  };
  const code = codeView({ Manifest: () => tableManifest(checked()), ...cliKind(client, () => createCalls(checked())) });
  const problem = h("div.slot");
  const submit = submitButton("Create table");
  const clearError = () => {
    clearFieldError(element);
    fill(problem);
  };
  const showError = (error) => {
    const isNameTaken = error.code === "ResourceInUseException" && !error.done;
    if (showFieldError(element, isNameTaken ? new FieldError(table, "name", error.message) : error)) return;
    const settings = h("a", { href: tableLink(table.name, "settings") }, "Open its settings");
    fill(problem, errorNotice(error), error.done && notice("info", "The table exists. ", settings));
    problem.scrollIntoView({ block: "nearest" });
  };
  const create = async () => {
    if (submit.ariaBusy === "true") return;
    submit.ariaBusy = "true";
    clearError();
    try {
      // Not with the page's signal: who leaves the page still wants TTL and recovery turned on.
      await runCalls(client, createCalls(checked()));
      toast(`Created ${table.name}.`);
      if (!signal.aborted) location.hash = tableLink(table.name);
    } catch (error) {
      showError(error);
      if (signal.aborted) toast(error.message);
    }
    submit.ariaBusy = "false";
    tableList.refresh();
  };

  const indexes = indexList(table);
  const section = (title, ...content) => card(title, null, h("div.padded.stack", content));
  const element = form(
    "form.stack",
    create,
    section(
      "Name and key",
      field("Table name", textInput(table, "name", { autofocus: true })),
      fields.keyFields(table),
      h(
        "small.muted",
        "The key cannot be changed later. Items with the same partition key are kept in the order of their sort key.",
      ),
    ),
    section("Capacity", fields.capacityFields(table, { onModeChange: indexes.redraw })),
    section("Secondary indexes", indexes),
    table.vectorIndexes.length > 0 && section("Vector indexes", vectorList(table)),
    section(
      "Features",
      h("div.fields", fields.streamField(table), fields.ttlField(table)),
      h("div.fields", fields.recoveryField(table), fields.classField(table)),
      fields.protectionField(table),
    ),
    section("Encryption", fields.encryptionFields(table)),
    section("Tags", fields.tagFields(table)),
    problem,
    h("div.actions.end", h("a.button", { href: link(["tables"]) }, "Cancel"), submit),
  );
  element.addEventListener("input", code.refresh);
  element.addEventListener("input", clearError);
  return h("div.two-columns", element, code);
}

/** The vector indexes of a copied table. The form can only leave one out. */
const vectorList = (table) =>
  region("div.stack.tight", (redraw) =>
    table.vectorIndexes.map(({ name, attribute, dimensions }, position) => {
      const remove = () => {
        table.vectorIndexes.splice(position, 1);
        redraw();
      };
      const text = h("span.grow", `${name}: ${attribute}, ${dimensions} dimensions`);
      return h("div.row", text, iconButton("close", `Remove vector index ${name}`, remove));
    }),
  );

function indexList(table) {
  const list = region("div.stack", (redraw) => {
    const one = (index, position) => {
      const remove = () => {
        table.indexes.splice(position, 1);
        redraw();
      };
      const changeKind = () => {
        Object.assign(index, { partitionKey: emptyKey(), morePartitionKeys: [], moreSortKeys: [] });
        redraw();
      };
      return h(
        "fieldset.stack",
        h("legend", `Index ${position + 1}`),
        h(
          "div.row.top",
          choice("Kind of index", index, "kind", INDEX_KINDS, changeKind),
          iconButton("close", `Remove index ${position + 1}`, remove),
        ),
        fields.indexFields(table, index),
      );
    };
    const add = () => {
      table.indexes.push(emptyIndex());
      redraw();
      [...list.querySelectorAll("input:checked")].at(-1).focus();
    };
    return [table.indexes.map(one), h("div", addButton("Add index", add))];
  });
  return list;
}
