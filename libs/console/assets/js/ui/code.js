// What a form would do, as text to copy.

import { cliCommands, javascriptCode, pythonCode } from "../core/snippets.js";
import { jsonTokens } from "../core/syntax.js";
import { copyText } from "./browser.js";
import { highlighted } from "./code-editor.js";
import { button, choice } from "./controls.js";
import { openDialog } from "./dialog.js";
import { fill, h } from "./dom.js";
import { icon } from "./icons.js";

export function copyButton(getText, name = "Copy") {
  const label = h("span", { "aria-live": "polite" }, name);
  const copy = async () => {
    const isCopied = await Promise.resolve()
      .then(getText)
      .then(copyText)
      .catch(() => false);
    label.textContent = isCopied ? "Copied" : "Not copied";
    setTimeout(() => (label.textContent = name), 1500);
  };
  return button([icon("copy"), label], copy, "quiet");
}

/** `kinds` has a function for each label, which gives the text or throws why there is none yet. Call `refresh` after changes. */
export function codeView(kinds) {
  const shown = { label: Object.keys(kinds)[0] };
  const text = h("pre", { tabindex: 0, role: "region", "aria-label": "Code" });
  const copy = copyButton(() => text.textContent);
  const refresh = () => {
    try {
      const code = kinds[shown.label]();
      fill(text, shown.label.endsWith("JSON") ? highlighted(code, jsonTokens) : code);
      copy.disabled = false;
    } catch (error) {
      fill(text, h("span.muted", error.message));
      copy.disabled = true;
    }
  };
  refresh();
  const tabs = choice(
    "Kind of code",
    shown,
    "label",
    Object.keys(kinds).map((label) => [label, label]),
    refresh,
  );
  return Object.assign(h("div.code", h("header", tabs, copy), text), { refresh });
}

export const cliKind = (client, getCalls) => ({ "AWS CLI": () => cliCommands(getCalls(), client.target) });

/** For calls about items, which people also put into programs. */
export function showCode(client, calls) {
  const kinds = {
    ...cliKind(client, () => calls),
    Python: () => pythonCode(calls, client.target),
    JavaScript: () => javascriptCode(calls, client.target),
  };
  openDialog({ title: `${calls[0].operation} as code`, kind: "wide", body: codeView(kinds) });
}
