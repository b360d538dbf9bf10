import { dateTime, shorten } from "../core/format.js";
import { remember } from "../core/statements.js";
import { keep, recall } from "../ui/browser.js";
import { button, iconButton } from "../ui/controls.js";
import { h, refill } from "../ui/dom.js";
import { card } from "../ui/parts.js";

/** The browser keeps the statements. The element's `add` takes `{text, parameters, time}`. */
export function historyCard(onChoose) {
  const list = h("ul.history");
  let entries = recall("statements", []);
  const set = (changed) => {
    entries = changed;
    keep("statements", entries);
    draw();
  };
  const row = (entry) => {
    const pin = () => set(entries.map((other) => (other === entry ? { ...entry, isPinned: !entry.isPinned } : other)));
    return h(
      "li",
      button(shorten(entry.text, 200), () => onChoose(entry), "bare", { title: dateTime(entry.time) }),
      iconButton("pin", "Pin", pin, { "aria-pressed": entry.isPinned, "data-id": entry.text }),
    );
  };
  const draw = () => {
    const pinnedFirst = entries.toSorted((left, right) => right.isPinned - left.isPinned);
    refill(
      list,
      entries.length > 0 ? pinnedFirst.map(row) : h("li.muted", "This browser keeps the statements that you run."),
    );
  };
  draw();
  const clear = button("Clear", () => set(entries.filter(({ isPinned }) => isPinned)), "quiet", {
    title: "Pinned statements stay",
  });
  return Object.assign(card("History", clear, list), { add: (entry) => set(remember(entries, entry)) });
}
