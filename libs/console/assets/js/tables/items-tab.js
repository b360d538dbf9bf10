import { Reading } from "../api/reading.js";
import { keyFromParameters } from "../core/item-link.js";
import { asPath } from "../core/placeholders.js";
import { emptyForm, formFromLink, readCall } from "../core/read-call.js";
import { tableLink } from "../core/routes.js";
import { keysOf } from "../core/table.js";
import { typeOf } from "../core/values.js";
import { createItem, editItem } from "../items/editor.js";
import { importItems } from "../items/import.js";
import { readForm } from "../items/read-form.js";
import { Results } from "../items/results.js";
import { showCode } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, errorNotice } from "../ui/states.js";

export function itemsTab({ client, table, description, parameters, signal, setActions }) {
  if (description.TableStatus === "CREATING")
    return h("div.card", emptyState("The table is being created", "Its items appear here when it is active."));
  const model = formFromLink(parameters.get("read"), table);
  const [problem, output] = [h("div.slot"), h("div.slot")];
  const types = new Map();
  let results;
  let running;

  const withCall = (use) => () => {
    try {
      use(readCall(table, model));
      fill(problem);
    } catch (error) {
      fill(problem, errorNotice(error));
    }
  };
  const run = withCall((call) => {
    if (signal.aborted) return;
    running?.abort();
    running = new AbortController();
    const isWholeTable = call.operation === "Scan" && !call.input.FilterExpression && !call.input.IndexName;
    const whenEmpty = isWholeTable
      ? emptyState("This table has no items yet", "Create one, or import a CSV or JSON file.")
      : undefined;
    results = new Results({
      client,
      table,
      indexName: call.input.IndexName,
      reading: new Reading(client, call),
      signal: AbortSignal.any([signal, running.signal]),
      whenEmpty,
    });
    fill(output, results.element);
    const read = JSON.stringify(model);
    history.replaceState(
      null,
      "",
      tableLink(table.name, "items", read === JSON.stringify(emptyForm()) ? {} : { read }),
    );
  });

  const onChange = (changes) => results?.replace(changes);
  setActions(
    button("Import", () => importItems({ client, table, onEnd: run })),
    button("Create item", () => createItem({ client, table, onChange }), "primary"),
  );
  run();
  try {
    const item = keyFromParameters(parameters, keysOf(table));
    if (item) editItem({ client, table, item, onChange });
  } catch (error) {
    fill(problem, errorNotice(error));
  }
  const knownTypes = () => {
    for (const item of results?.reading.items.slice(0, 1000) ?? []) {
      for (const [name, value] of Object.entries(item)) if (!("NULL" in value)) types.set(asPath(name), typeOf(value));
    }
    return types;
  };
  return [
    readForm({ table, model, knownTypes, onRun: run, onCode: withCall((call) => showCode(client, [call])) }),
    problem,
    output,
  ];
}
