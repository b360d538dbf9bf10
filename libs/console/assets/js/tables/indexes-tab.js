import { count, size } from "../core/format.js";
import { emptyForm } from "../core/read-call.js";
import { tableLink } from "../core/routes.js";
import { emptyTerms } from "../core/search-call.js";
import { emptyIndex, partitionKeysOf, sortKeysOf } from "../core/table.js";
import { button } from "../ui/controls.js";
import { h } from "../ui/dom.js";
import { badge, dataTable, keyLabel, muted, statusBadge } from "../ui/parts.js";
import { emptyState } from "../ui/states.js";
import { changeTable, nameConfirmation } from "./change.js";
import { indexFields } from "./fields.js";
import { capacityText } from "./settings-tab.js";

const HEADINGS = [
  "Name",
  "Kind",
  "Status",
  "Partition key",
  "Sort key",
  "Projection",
  "Capacity",
  "Items#",
  "Size#",
  "",
];

export function indexesTab(page) {
  const { table, description, setActions } = page;
  setActions(button("Create index", () => createIndex(page), "primary"));
  const { VectorIndexes = [] } = description;
  if (table.indexes.length + VectorIndexes.length === 0) {
    return h(
      "div.card",
      emptyState(
        "No indexes",
        "A global index lets you query by other attributes. You can add one while the table is in use.",
      ),
    );
  }
  const described = [...(description.GlobalSecondaryIndexes ?? []), ...(description.LocalSecondaryIndexes ?? [])];
  const row = (index) => {
    const {
      IndexStatus = "ACTIVE",
      Backfilling,
      ItemCount,
      IndexSizeBytes,
    } = described.find(({ IndexName }) => IndexName === index.name);
    const isGlobal = index.kind === "global";
    const read = JSON.stringify({ ...emptyForm(), index: index.name });
    return [
      h("a", { href: tableLink(table.name, "items", { read }) }, index.name),
      isGlobal ? "Global" : "Local",
      Backfilling ? badge("Backfilling", "warn") : statusBadge(IndexStatus),
      keyLabels(partitionKeysOf(index)),
      keyLabels(sortKeysOf(index)),
      projectionText(index.projection, index.included),
      isGlobal ? capacityText(table, index.capacity) : muted("Of the table"),
      count(ItemCount),
      size(IndexSizeBytes),
      isGlobal &&
        button("Delete", () => deleteIndex(page, index.name), "quiet danger", { "aria-label": `Delete ${index.name}` }),
    ];
  };
  const rows = [...table.indexes.map(row), ...VectorIndexes.map((index) => vectorRow(description, index))];
  return h("div.card", dataTable(HEADINGS, rows));
}

function vectorRow(description, index) {
  return [
    h("a", { href: tableLink(description.TableName, "vectors") }, index.IndexName),
    "Vector",
    index.Backfilling ? badge("Backfilling", "warn") : statusBadge(index.IndexStatus),
    keyLabel(emptyTerms(description, index).find(({ isHash }) => isHash)),
    keyLabel(null),
    projectionText(index.Projection.ProjectionType, index.Projection.NonKeyAttributes),
    muted("Of the table"),
    count(index.ItemCount),
    size(index.IndexSizeBytes),
    null,
  ];
}

const keyLabels = (keys) => (keys.length > 0 ? keys.map((key) => h("div", keyLabel(key))) : keyLabel(null));

const projectionText = (type, included = []) =>
  ({ ALL: "All", KEYS_ONLY: "Keys" })[type] ?? h("span.wrapped", `Keys, ${included.join(", ")}`);

function createIndex(page) {
  const edit = (draft) => {
    const index = emptyIndex();
    draft.indexes.push(index);
    return [
      indexFields(draft, index),
      h(
        "p.muted",
        "The index is global, and is filled with the existing items. A local one can only be created with its table.",
      ),
    ];
  };
  changeTable(page, { title: "Create index", edit, action: "Create index" });
}

function deleteIndex(page, name) {
  const { field, check } = nameConfirmation(name);
  const edit = (draft) => {
    draft.indexes = draft.indexes.filter((index) => index.name !== name);
    return [h("p", "Queries of this index will fail. The table keeps its items."), field];
  };
  changeTable(page, { title: `Delete the index ${name}?`, edit, check, action: "Delete index", isDangerous: true });
}
