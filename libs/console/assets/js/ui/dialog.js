import { button, form, iconButton, submitButton } from "./controls.js";
import { fill, focusFirst, h, newId } from "./dom.js";
import { clearFieldError, showFieldError } from "./field-errors.js";
import { errorNotice } from "./states.js";

/**
 * Opens a modal dialog, and returns `{close, signal, showError}`. The signal aborts when it closes.
 *
 * `onSubmit` gets the signal. The dialog shows what it throws, and closes unless it returns false. Without it there is
 * only a button to close. While `hasChanges` says so, Escape asks before it discards them. `kind` is `wide` or `side`.
 * @param {{title: string, body: unknown, kind?: string, action?: string, isDangerous?: boolean, onSubmit?: Function,
 *   onClose?: Function, hasChanges?: Function, extras?: unknown}} options
 */
export function openDialog({ title, body, kind, action, isDangerous, onSubmit, onClose, hasChanges, extras }) {
  const lifetime = new AbortController();
  const problem = h("div.slot");
  const submitter = onSubmit && submitButton(action, isDangerous ? "danger filled" : "primary");
  const showError = (error) => {
    clearFieldError(content);
    fill(problem, error && !showFieldError(content, error) && errorNotice(error));
  };
  const close = () => dialog.close();
  const mayDiscard = () => !hasChanges?.() || confirm("Discard your changes?");

  const submit = async () => {
    if (!onSubmit || submitter.ariaBusy === "true") return;
    submitter.ariaBusy = "true";
    showError();
    try {
      if ((await onSubmit(lifetime.signal)) !== false) close();
    } catch (error) {
      // A write goes on when its dialog closes, and its failure must not go unseen.
      if (dialog.open) showError(error);
      else if (error.name !== "AbortError") openDialog({ title, body: errorNotice(error) });
    }
    submitter.ariaBusy = "false";
  };

  const opener = document.activeElement;
  const titleId = newId();
  const content = h("div.dialog-body", body);
  // In the capture phase, because a control's own handler may show a new error.
  content.addEventListener("input", () => showError(), { capture: true });
  const closer = button(onSubmit ? "Cancel" : "Close", close);
  const dialog = h(
    "dialog",
    {
      class: kind,
      "aria-labelledby": titleId,
      oncancel: (event) => event.target !== dialog || mayDiscard() || event.preventDefault(),
      onclose: () => {
        lifetime.abort();
        dialog.remove();
        // The browser returns the focus to the opener, unless that was drawn anew meanwhile.
        if (!opener.isConnected && opener.dataset.id)
          document.querySelector(`[data-id="${CSS.escape(opener.dataset.id)}"]`)?.focus();
        onClose?.();
      },
    },
    form(
      "form",
      submit,
      h(
        "header",
        h("h2", { id: titleId }, title),
        iconButton("close", "Close dialog", () => mayDiscard() && close()),
      ),
      content,
      h("footer", problem, h("div.actions", extras, h("span.grow"), closer, submitter)),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
  closer.focus();
  focusFirst(content);
  addEventListener("hashchange", () => hasChanges?.() || close(), { signal: lifetime.signal });
  addEventListener("beforeunload", (event) => hasChanges?.() && event.preventDefault(), { signal: lifetime.signal });
  return { close, signal: lifetime.signal, showError };
}
