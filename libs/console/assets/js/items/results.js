// What a Query, Scan or SELECT has found: pages, sorting, finding, selecting.

import { rememberAttributes } from "../api/attribute-names.js";
import { count, duration, plural } from "../core/format.js";
import { toText } from "../core/plain.js";
import { keysOf } from "../core/table.js";
import { attribute, columnsOf, compareValues, keyIdentity } from "../core/values.js";
import { keep, recall } from "../ui/browser.js";
import { button, checkbox, iconButton, select, textInput } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { fill, h, refill } from "../ui/dom.js";
import { emptyState, errorNotice, skeleton } from "../ui/states.js";
import { deleteItems, setAttribute } from "./bulk.js";
import { editItem, viewItem } from "./editor.js";
import { exportItems } from "./export.js";
import { grid } from "./grid.js";

const PAGE_SIZES = [25, 50, 100, 300];

/** Items need not share their attributes, so a table can have any number of columns. */
const COLUMNS_MAX = 100;

export class Results {
  #view = { page: 0, pageSize: recall("pageSize", 50), find: "", sort: undefined };
  #selection = new Set();
  #parts = { bar: h("div.actions"), problem: h("div.slot"), body: h("div"), footer: h("footer") };
  /** Set while a read is under way; aborts it. */
  #loading;
  #hasWritten = false;

  /** Without `table` the items can be looked at, and not changed. `whenEmpty` is shown if there are none at all. */
  constructor({ client, table, indexName, reading, signal, whenEmpty }) {
    Object.assign(this, { client, table, reading, signal, whenEmpty });
    this.keys = table ? keysOf(table) : [];
    this.indexKeys = table?.indexes.filter(({ name }) => name === indexName).flatMap(keysOf) ?? [];
    this.leadingKeys = [...this.indexKeys, ...this.keys];
    this.hiddenColumns = new Set(table ? recall(`hidden.${table.name}`, []) : []);
    const oninput = ({ target }) => this.#change({ find: target.value, page: 0 });
    const finder = textInput(this.#view, "find", {
      type: "search",
      placeholder: "Find in results",
      "aria-label": "Find in results",
      oninput,
    });
    const { bar, problem, body, footer } = this.#parts;
    this.element = h(
      "section.card.results",
      { "aria-label": "Results" },
      h("header", finder, bar),
      problem,
      body,
      footer,
    );
    this.#turnTo(0);
  }

  /** Shows a write without reading again. `before` is undefined for a new item, `after` for a deleted one. */
  replace(changes) {
    const afterByKey = new Map(
      changes.filter(({ before }) => before).map(({ before, after }) => [keyIdentity(before, this.keys), after]),
    );
    const created = changes.filter(({ before }) => !before).map(({ after }) => after);
    const current = (item) => {
      const key = keyIdentity(item, this.keys);
      return afterByKey.has(key) ? afterByKey.get(key) : item;
    };
    this.reading.items = [...created, ...this.reading.items.map(current).filter(Boolean)];
    this.#hasWritten ||= changes.some(({ after }) => after);
    this.#selection.clear();
    this.#change(created.length > 0 ? { page: 0 } : {});
  }

  /** The items that were read and match the search, in their order. */
  #shown() {
    const { find, sort } = this.#view;
    const wanted = find.toLowerCase();
    const items = this.reading.items.filter(
      (item) => !wanted || Object.values(item).some((value) => toText(value).toLowerCase().includes(wanted)),
    );
    if (!sort) return items;
    return items.sort((leftItem, rightItem) => {
      const [left, right] = [attribute(leftItem, sort.column), attribute(rightItem, sort.column)];
      if (!left || !right) return Number(!left) - Number(!right);
      return compareValues(left, right) * (sort.isDescending ? -1 : 1);
    });
  }

  #change(view) {
    Object.assign(this.#view, view);
    this.#draw();
  }

  #turnTo(page) {
    const { pageSize, sort, find } = this.#view;
    // More items would be sorted in anywhere, also into pages that were already seen.
    if (sort || find) return this.#change({ page });
    return this.#load((signal) => this.reading.readUpTo((page + 1) * pageSize, signal), page);
  }

  async #load(read, page = this.#view.page) {
    if (this.#loading) return;
    this.#loading = new AbortController();
    const signal = AbortSignal.any([this.signal, this.#loading.signal]);
    fill(this.#parts.problem);
    this.#draw();
    await read(signal).catch(
      (error) =>
        signal.aborted ||
        fill(
          this.#parts.problem,
          errorNotice(error, () => this.#load(read, page)),
        ),
    );
    this.#loading = undefined;
    if (this.#hasWritten) {
      // A later page may bring an item that was created or moved here.
      this.reading.items = [
        ...new Map(this.reading.items.map((item) => [keyIdentity(item, this.keys), item])).values(),
      ];
    }
    this.#change({ page });
  }

  #draw() {
    const view = this.#view;
    const shown = this.#shown();
    view.page = Math.max(0, Math.min(view.page, Math.ceil(shown.length / view.pageSize) - 1));
    const items = shown.slice(view.page * view.pageSize, (view.page + 1) * view.pageSize);
    // What the search hides must not be deleted with what is in sight.
    const inSight = new Set(shown);
    this.#selection.forEach((item) => inSight.has(item) || this.#selection.delete(item));

    const columns = columnsOf(items, this.leadingKeys).filter((name) => !this.hiddenColumns.has(name));
    if (this.table) rememberAttributes(this.client, this.table, columns);
    const scrolled = this.#parts.body.firstChild?.scrollLeft ?? 0;
    refill(
      this.#parts.body,
      items.length > 0 ? this.#grid(items, columns.slice(0, COLUMNS_MAX), shown) : this.#nothing(),
    );
    if (this.#parts.body.firstChild) this.#parts.body.firstChild.scrollLeft = scrolled;
    this.#drawBar(shown);
    this.#drawFooter(shown, items, columns.length);
  }

  #grid(items, columns, shown) {
    const { client, table, keys } = this;
    const { sort } = this.#view;
    const hasKeys = (item) => table && keys.every(({ name }) => attribute(item, name));
    const onSort = (column) => {
      const isSame = sort?.column === column;
      this.#change({ page: 0, sort: isSame && sort.isDescending ? undefined : { column, isDescending: isSame } });
    };
    const onOpen = (item) =>
      hasKeys(item) ? editItem({ client, table, item, onChange: (changes) => this.replace(changes) }) : viewItem(item);
    const selection = items.every(hasKeys) ? this.#selection : undefined;
    return grid({
      items,
      columns,
      keys,
      indexKeys: this.indexKeys,
      ttlAttribute: table?.ttlAttribute,
      sort,
      onSort,
      selection,
      onSelect: () => this.#drawBar(shown),
      onOpen,
    });
  }

  #nothing() {
    const { items, isComplete } = this.reading;
    if (this.#loading) return skeleton("Reading items…");
    if (items.length > 0) return emptyState("Nothing found", "None of the items that were read has this text.");
    if (this.#parts.problem.firstChild) return undefined;
    if (!isComplete) return emptyState("No match so far", "There is more to read.");
    return this.whenEmpty ?? emptyState("No items match");
  }

  #drawBar(shown) {
    const { client, table, reading, keys } = this;
    const selected = shown.filter((item) => this.#selection.has(item));
    const job = { client, table, items: selected, onChange: (changes) => this.replace(changes) };
    const disabled = shown.length === 0;
    const onExport = () =>
      exportItems({ name: table?.name ?? "items", keys, reading, shown, selected, hiddenColumns: this.hiddenColumns });
    refill(
      this.#parts.bar,
      selected.length > 0 && [
        h("strong", `${count(selected.length)} selected`),
        button("Set attribute", () => setAttribute(job)),
        button("Delete", () => deleteItems(job), "danger"),
      ],
      button("Columns", () => this.#chooseColumns(), "", { disabled, "data-id": "columns" }),
      button("Export", onExport, "", { disabled, "data-id": "export" }),
    );
  }

  #drawFooter(shown, items, columnCount) {
    const { reading } = this;
    const { page, pageSize, sort, find } = this.#view;
    const first = page * pageSize;
    const canRead = !reading.isComplete && !reading.isFull;
    const notes = [
      this.#loading && items.length > 0 && "Reading…",
      items.length > 0 &&
        `${count(first + 1)}–${count(first + items.length)} of ${count(shown.length)}${reading.isComplete ? "" : "+"}`,
      reading.scanned !== undefined && !this.#hasWritten && `${count(reading.scanned)} scanned`,
      reading.units > 0 && plural(reading.units, "read unit"),
      reading.seconds > 0 && duration(reading.seconds),
      columnCount > COLUMNS_MAX && `${COLUMNS_MAX} of ${count(columnCount)} columns`,
      !reading.isComplete && (sort || find) && "sorting and finding cover only what was read",
      !reading.isComplete && reading.isFull && "result limit reached; narrow the search",
    ];
    const summary = h("span.muted.grow", { role: "status" }, notes.filter(Boolean).join(" · "));
    const readMore = () => this.#load((signal) => reading.readUpTo(reading.items.length + pageSize, signal));
    const showCount = (read) => (this.#parts.footer.firstChild.textContent = `${plural(read, "item")} read…`);
    const readAll = () => this.#load((signal) => reading.readAll(signal, showCount));
    const resize = () => {
      keep("pageSize", this.#view.pageSize);
      this.#turnTo(0);
    };
    const hasNext = first + pageSize < shown.length || (canRead && !sort && !find);
    refill(
      this.#parts.footer,
      summary,
      canRead &&
        button("Read more", readMore, "quiet", {
          "data-id": "more",
          hidden: Boolean(this.#loading) && items.length === 0,
        }),
      canRead &&
        (this.#loading ? button("Stop", () => this.#loading?.abort(), "quiet") : button("Read all", readAll, "quiet")),
      select(
        this.#view,
        "pageSize",
        PAGE_SIZES.map((size) => [size, `${size} a page`]),
        resize,
        { "aria-label": "Page size", "data-id": "size" },
      ),
      iconButton("left", "Previous page", () => this.#change({ page: page - 1 }), {
        disabled: page === 0,
        "data-id": "previous",
      }),
      iconButton("right", "Next page", () => this.#turnTo(page + 1), { disabled: !hasNext, "data-id": "next" }),
    );
  }

  #chooseColumns() {
    const names = columnsOf(this.reading.items, this.leadingKeys);
    const row = (name) => {
      const state = { isShown: !this.hiddenColumns.has(name) };
      const toggle = () => {
        if (state.isShown) this.hiddenColumns.delete(name);
        else this.hiddenColumns.add(name);
        if (this.table) keep(`hidden.${this.table.name}`, [...this.hiddenColumns]);
        this.#draw();
      };
      return checkbox(name, state, "isShown", toggle, { disabled: state.isShown && name === names[0] });
    };
    openDialog({ title: "Columns", body: h("div.columns", names.map(row)) });
  }
}
