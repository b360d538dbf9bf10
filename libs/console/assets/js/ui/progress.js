// Work on many items, in a dialog that counts along and can stop it.

import { count } from "../core/format.js";
import { button } from "./controls.js";
import { openDialog } from "./dialog.js";
import { fill, h } from "./dom.js";
import { errorNotice, notice, toast } from "./states.js";

/**
 * `work` gets `{signal, advance}`. `advance` takes the numbers of items that were done and skipped.
 * `summary` words a number of items that are done, such as "Deleted 3 items.".
 * If `work` returns something to show, the dialog stays open with it. `onEnd` is called however the work ends.
 */
export async function withProgress({ title, total, summary, work, onEnd }) {
  const stop = new AbortController();
  const bar = h("progress", { max: total, "aria-label": title });
  const text = h("p.muted", "Starting…");
  const body = h("div.stack", bar, text);
  const stopper = button("Stop", () => stop.abort());
  const dialog = openDialog({ title, body, extras: stopper, onClose: () => stop.abort() });
  let [done, passed] = [0, 0];
  const advance = (items, skipped = 0) => {
    done += items;
    passed += items + skipped;
    if (total) bar.value = passed;
    text.textContent = total ? `${count(passed)} of ${count(total)}` : `${count(done)} so far`;
  };
  let report;
  try {
    const details = await work({ signal: stop.signal, advance });
    report = details && [notice("info", summary(done)), details];
  } catch (error) {
    report = [
      notice("warn", `Stopped before the end. ${summary(done)}`),
      error.name !== "AbortError" && errorNotice(error),
    ];
  }
  stopper.remove();
  if (report && !dialog.signal.aborted) fill(body, report);
  else {
    dialog.close();
    toast(report ? `Stopped before the end. ${summary(done)}` : summary(done));
  }
  onEnd?.();
}
