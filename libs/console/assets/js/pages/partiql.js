import { attributeNames } from "../api/attribute-names.js";
import { Reading } from "../api/reading.js";
import { describeTable, tableCache } from "../api/tables.js";
import { completePartiql, statementSource } from "../core/completion.js";
import { plural, shorten } from "../core/format.js";
import { parseJson } from "../core/json.js";
import { fromPlain } from "../core/plain.js";
import { isSelect, parameterCount, splitStatements, templates } from "../core/statements.js";
import { partiqlTokens } from "../core/syntax.js";
import { checkValue, looksTyped } from "../core/values.js";
import { Results } from "../items/results.js";
import { showCode } from "../ui/code.js";
import { codeEditor, highlighted, replaceText } from "../ui/code-editor.js";
import { button, checkbox, field, form, select, submitButton, textArea, textInput } from "../ui/controls.js";
import { fill, h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { badge, pageHeader } from "../ui/parts.js";
import { emptyState, errorNotice, notice, skeleton } from "../ui/states.js";
import { historyCard } from "./partiql-history.js";

export function partiqlPage(page) {
  const { client, tableList, drafts, signal } = page;
  const model = (drafts.partiql ??= { text: "", parameters: "", isTransaction: false, table: "" });
  const output = h(
    "div.stack",
    h(
      "div.card",
      emptyState(
        "No results yet",
        "Ctrl+Enter runs the statements, or the part that you have selected. Ctrl+Space suggests names.",
      ),
    ),
  );
  const parameters = textInput(model, "parameters", { placeholder: '["text", 42, {"B": "AQI="}]' });
  const parameterField = field("Parameters", parameters, "A JSON list with a value for each question mark.");
  const setText = (text) => {
    model.text = text;
    parameterField.hidden = splitStatements(text).every((statement) => parameterCount(statement) === 0);
  };
  const editor = textArea({
    class: "statement",
    "aria-label": "Statement",
    placeholder: 'SELECT * FROM "orders"',
    autofocus: true,
    value: model.text,
    oninput: () => setText(editor.value),
  });
  const show = (text) => replaceText(editor, text);
  const history = historyCard((entry) => {
    parameters.value = model.parameters = entry.parameters;
    show(entry.text);
  });
  setText(model.text);

  const chosenText = () => editor.value.slice(editor.selectionStart, editor.selectionEnd) || editor.value;
  const attempt = (action) => async () => {
    try {
      await action();
    } catch (error) {
      fill(output, errorNotice(error));
    }
  };
  const submit = submitButton("Run");
  let running;
  const run = async () => {
    if (submit.ariaBusy === "true") return;
    const calls = statementCalls(chosenText(), model);
    history.add({ text: chosenText().trim(), parameters: model.parameters, time: Date.now() / 1000 });
    running?.abort();
    running = new AbortController();
    submit.ariaBusy = "true";
    await execute(client, calls, output, AbortSignal.any([signal, running.signal])).finally(
      () => (submit.ariaBusy = "false"),
    );
  };

  const picker = h("span.example-table");
  const drawPicker = () => {
    if (!tableList.names.includes(model.table)) model.table = tableList.names[0] ?? "";
    fill(
      picker,
      select(
        model,
        "table",
        tableList.names.map((name) => [name, name]),
        undefined,
        { "aria-label": "Table for examples" },
      ),
    );
    examples.hidden = model.table === "";
  };
  const insert = (word) => async () => {
    const { table } = await describeTable(client, model.table, signal);
    show(templates(table)[word]);
  };
  const examples = h(
    "header",
    h(
      "div.row",
      h("span.muted", "Example for"),
      picker,
      ["SELECT", "INSERT", "UPDATE", "DELETE"].map((word) => button(word, attempt(insert(word)), "quiet")),
    ),
  );
  tableList.addEventListener("change", drawPicker, { signal });
  drawPicker();

  const code = button(
    [icon("code"), "Code"],
    attempt(() => showCode(client, statementCalls(chosenText(), model))),
    "quiet",
  );
  const controls = h("div.row", checkbox("As one transaction", model, "isTransaction"), h("span.grow"), code, submit);
  const editorCard = form(
    "form.card",
    attempt(run),
    examples,
    h("div.padded.stack", codeEditor(editor, partiqlTokens, completer(page)), parameterField, controls),
  );
  return [pageHeader("PartiQL"), h("div.two-columns.with-aside", editorCard, history), output];
}

function completer(page) {
  const describe = tableCache(page);
  return async (text, caret) => {
    const tables = page.tableList.names;
    const name = statementSource(text, caret).table;
    const table = tables.includes(name) && (await describe(name));
    return completePartiql(text, caret, {
      tables,
      indexes: table ? table.indexes.map((index) => index.name) : [],
      attributes: table ? attributeNames(page.client, table) : [],
    });
  };
}

function statementCalls(text, { parameters, isTransaction }) {
  const statements = splitStatements(text);
  if (statements.length === 0) throw new Error("Enter a statement.");
  const wanted = statements.reduce((sum, statement) => sum + parameterCount(statement), 0);
  const given = wanted > 0 ? parseJson(parameters.trim() || "[]") : [];
  if (!Array.isArray(given) || given.length !== wanted)
    throw new Error(`The parameters must be a JSON list of ${plural(wanted, "value")}.`);
  const values = given.map((json) => (looksTyped(json) ? json : fromPlain(json)));
  values.forEach((value, position) => checkValue(value, `Parameter ${position + 1}`));
  const inputs = statements.map((Statement) => {
    const Parameters = values.splice(0, parameterCount(Statement));
    return Parameters.length > 0 ? { Statement, Parameters } : { Statement };
  });
  if (isTransaction) return [{ operation: "ExecuteTransaction", input: { TransactStatements: inputs } }];
  return inputs.map((input) => ({ operation: "ExecuteStatement", input }));
}

/** One after another, up to the first that fails. The verdict on all of them stands above their results. */
async function execute(client, calls, output, signal) {
  const verdict = h("div.slot.stack.tight", h("div.card", skeleton("Running…")));
  const isScript = calls.length > 1;
  fill(output, verdict);
  for (const [position, call] of calls.entries()) {
    const statement = isScript && h("code.wrapped", highlighted(shorten(call.input.Statement, 200), partiqlTokens));
    try {
      const results = await outcome(client, call, signal);
      if (isScript) output.append(h("div.row", badge(`${position + 1} · Done`), statement));
      if (results) output.append(results);
    } catch (error) {
      fill(verdict, errorNotice(error), isScript && scriptFailure(statement, position, calls.length));
      verdict.scrollIntoView({ block: "nearest" });
      return;
    }
  }
  fill(verdict, (isScript || output.children.length === 1) && notice("good", successText(calls)));
}

function scriptFailure(statement, position, total) {
  const left = total - position - 1;
  return notice(
    "warn",
    h("strong", `Statement ${position + 1} of ${total} failed. `),
    position > 0 && `${plural(position, "statement")} before it ran, and nothing was rolled back. `,
    left > 0 && `${plural(left, "statement")} after it did not run.`,
    h("div", statement),
  );
}

function successText(calls) {
  const { TransactStatements } = calls[0].input;
  if (TransactStatements) return `The transaction of ${plural(TransactStatements.length, "statement")} succeeded.`;
  return calls.length > 1 ? `All ${calls.length} statements succeeded.` : "The statement succeeded.";
}

/** Returns the grid of results, if there are any. */
async function outcome(client, call, signal) {
  const { Statement } = call.input;
  if (Statement && isSelect(Statement)) {
    const reading = new Reading(client, call);
    // Now, so that the statements behind it come later.
    await reading.readUpTo(25, signal);
    const source = statementSource(Statement);
    const described = await describeTable(client, source.table, signal).catch(() => undefined);
    // Only with * is an attribute that has the name of the key sure to be the key.
    const table = /^select\s*\*/i.test(Statement) ? described?.table : undefined;
    return new Results({ client, table, indexName: source.index, reading, signal }).element;
  }
  const { Items, Responses = [] } = await client.call(call.operation, call.input);
  const items = Items ?? Responses.map(({ Item }) => Item).filter(Boolean);
  return items.length > 0 ? new Results({ client, reading: Reading.of(items), signal }).element : undefined;
}
