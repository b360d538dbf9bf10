// A table's vector indexes, and a search in one of them.

import { count, size } from "../core/format.js";
import { toText } from "../core/plain.js";
import { emptyTerms, searchInput } from "../core/search-call.js";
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

function searchForm({ client, table, description, signal }, index) {
  const model = { vector: "", topK: 10, terms: emptyTerms(description, index) };
  const keys = [table.partitionKey, table.sortKey].filter(Boolean);
  const vectorInput = textInput(model, "vector", { placeholder: "[0.12, -0.4, …]" });
  const results = h("div");

  /** With `like`, it first takes the vector of that item. */
  const search = async (like) => {
    if (like) {
      const { Item } = await client.call("GetItem", { TableName: table.name, Key: keyOf(like, keys) }, signal);
      const vector = attribute(Item, index.VectorAttribute.AttributeName);
      if (!vector) throw new Error("This item no longer has a vector.");
      model.vector = vectorInput.value = toText(vector);
    }
    const { SearchResults } = await client.call("SearchVectors", searchInput(table.name, index, model), signal);
    return h("div.card", resultTable(SearchResults, keys, show));
  };
  const show = (like) =>
    fill(
      results,
      loaded(signal, () => search(like)),
    );
  const fields = h(
    "div.stack",
    field("Search vector", vectorInput),
    h("div.fields", model.terms.map(termField), field("Results", countInput(model, "topK"))),
    h("div.row", submitButton("Search")),
  );
  return [form("form.card.padded", () => show(), fields), results];
}

function termField(term) {
  if (term.isHash) return field(term.name, textInput(term, "text"));
  const operators = term.type === "N" ? ["=", "<>", "<", "<=", ">", ">="] : ["=", "<>"];
  const options = operators.map((operator) => [operator, operator]);
  return h(
    "div.key-field",
    field(term.name, textInput(term, "text", { placeholder: "Any" })),
    select(term, "operator", options, undefined, { "aria-label": `Comparison of ${term.name}` }),
  );
}

function resultTable(found, keys, onSimilar) {
  if (found.length === 0) return emptyState("No results", "No item has a vector and meets the conditions.");
  const items = found.map(({ Item }) => Item);
  const names = columnsOf(items, keys).slice(0, COLUMNS_MAX);
  const row = ({ Item, Score }) => [
    Score.toFixed(4),
    ...names.map((name) => attribute(Item, name) && valueCell(attribute(Item, name))),
    button("Similar", () => onSimilar(Item), "quiet"),
  ];
  // A final # would mark a column of numbers.
  return dataTable(["Score#", ...names.map((name) => name.replace(/#$/, "# ")), ""], found.map(row));
}
