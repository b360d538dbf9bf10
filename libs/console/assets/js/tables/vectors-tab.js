// A table's vector indexes, and a search in one of them.

import { count, size } from "../core/format.js";
import { keyFromParameters, keyParameters } from "../core/item-link.js";
import { toText } from "../core/plain.js";
import { tableLink } from "../core/routes.js";
import { emptyTerms, searchInput } from "../core/search-call.js";
import { keysOf } from "../core/table.js";
import { attribute, columnsOf, keyOf } from "../core/values.js";
import { valueCell } from "../items/value.js";
import { button, countInput, field, form, select, submitButton, textInput } from "../ui/controls.js";
import { fill, h } from "../ui/dom.js";
import { badge, card, dataTable, facts, statusBadge } from "../ui/parts.js";
import { emptyState, loaded } from "../ui/states.js";

const COLUMNS_MAX = 30;

export function vectorsTab(page) {
  const { VectorIndexes = [] } = page.description;
  if (VectorIndexes.length > 0) return VectorIndexes.map((index) => indexCard(page, index));
  const how = "Create one with stator update-table --vector-index, or in the table's manifest.";
  return h("div.card", emptyState("No vector indexes", `A vector index finds items by similarity. ${how}`));
}

function indexCard(page, index) {
  const about = facts([
    ["Vector", `${index.VectorAttribute.AttributeName}, ${index.Dimensions} dimensions, ${index.DistanceFunction}`],
    ["Items", `${count(index.ItemCount)} (${size(index.IndexSizeBytes)})`],
  ]);
  const status = index.Backfilling ? badge("Backfilling", "warn") : statusBadge(index.IndexStatus);
  return [card(index.IndexName, status, about), index.IndexStatus === "ACTIVE" && searchForm(page, index)];
}

/** The address can name the index and an item. The search then begins with that item's vector. */
function searchForm({ client, table, description, parameters, signal }, index) {
  const model = { vector: "", topK: 10, terms: emptyTerms(description, index) };
  const [fields, results] = [h("div.stack"), h("div")];
  const showFields = () =>
    fill(
      fields,
      field("Search vector", textInput(model, "vector", { placeholder: "[0.12, -0.4, …]" })),
      h("div.fields", model.terms.map(termField), field("Results", countInput(model, "topK"))),
      h("div.row", submitButton("Search")),
    );

  /** With `Key`, it first takes the vector and the HASH value of that item. */
  const search = async (Key) => {
    if (Key) {
      const { Item = {} } = await client.call("GetItem", { TableName: table.name, Key }, signal);
      const vector = attribute(Item, index.VectorAttribute.AttributeName);
      if (!vector) throw new Error("This item no longer has a vector.");
      model.vector = toText(vector);
      for (const term of model.terms.filter(({ isHash, name }) => isHash && attribute(Item, name)))
        term.text = toText(attribute(Item, term.name));
      showFields();
    }
    const { SearchResults } = await client.call("SearchVectors", searchInput(table.name, index, model), signal);
    const nearer = index.DistanceFunction === "DOT_PRODUCT" ? "higher" : "lower";
    return [
      SearchResults.length > 0 && h("p.muted", `The nearest item is first. A ${nearer} score is nearer.`),
      h("div.card", resultTable(SearchResults, table, showSimilar)),
    ];
  };
  const show = (findKey) =>
    fill(
      results,
      loaded(signal, async () => search(findKey?.())),
    );
  const showSimilar = (key) => show(() => key);
  showFields();
  if (parameters.get("index") === index.IndexName) show(() => keyFromParameters(parameters, keysOf(table)));
  return [form("form.card.padded", () => show(), fields), results];
}

function termField(term) {
  if (term.isHash) return field(term.name, textInput(term, "text"));
  const operators = term.type === "N" ? ["=", "<>", "<", "<=", ">", ">="] : ["=", "<>"];
  const options = operators.map((operator) => [operator, operator]);
  const input = textInput(term, "text", { placeholder: "Any" });
  const labelled = field(term.name, input);
  const operator = select(term, "operator", options, undefined, { "aria-label": `Comparison of ${term.name}` });
  labelled.append(h("div.comparison", operator, input));
  return labelled;
}

function resultTable(found, table, onSimilar) {
  if (found.length === 0) return emptyState("No results", "No item has a vector and meets the conditions.");
  const [items, keys] = [found.map(({ Item }) => Item), keysOf(table)];
  const names = columnsOf(items, keys).slice(0, COLUMNS_MAX);
  const cell = (item, name) => {
    const value = attribute(item, name) && valueCell(attribute(item, name));
    if (!keys.some((key) => key.name === name)) return value;
    return h("a", { href: tableLink(table.name, "items", keyParameters(item, keys)) }, value);
  };
  // The button is first, because wide items push the last column off the screen.
  const row = ({ Item, Score }) => [
    button("Similar", () => onSimilar(keyOf(Item, keys)), "quiet"),
    Score.toFixed(4),
    ...names.map((name) => cell(Item, name)),
  ];
  // A final # would mark a column of numbers.
  return dataTable(["", "Score#", ...names.map((name) => name.replace(/#$/, "# "))], found.map(row));
}
