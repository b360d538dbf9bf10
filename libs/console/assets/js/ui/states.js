// What a part of the page shows while it has nothing to show.

import { sleep } from "../api/client.js";
import { deniedRequest, isRefused, needsSignIn } from "../core/access.js";
import { button } from "./controls.js";
import { fill, h, refill } from "./dom.js";

const TOAST_MS = 4000;

export const spinner = (text = "Loading…") => h("div.loading", { role: "status" }, h("span.spinner"), text);

/** Placeholder rows. Unlike a spinner, they appear at once. */
export const skeleton = (text) =>
  h(
    "div.loading.skeleton",
    { role: "status" },
    h("div.row", h("span.spinner"), text),
    Array.from({ length: 4 }, () => h("i")),
  );

export const emptyState = (title, text, ...actions) =>
  h("div.empty", h("strong", title), text && h("p", text), actions.some(Boolean) && h("div.actions", actions));

export const notice = (level, ...content) => h("div.notice", { class: level }, h("div", content));

/** For a denial by policies. app.js handles the event, because it has the client. */
export function whyButton(error) {
  const detail = deniedRequest(error);
  return detail && button("Why?", () => dispatchEvent(new CustomEvent("explain", { detail })));
}

export function errorNotice(error, onRetry) {
  const code = typeof error.code === "string" && error.code !== "NoAnswer" && h("strong", `${error.code}: `);
  return h(
    "div.notice.bad",
    { role: "alert" },
    h("div.grow", code, error.message),
    whyButton(error),
    needsSignIn(error) && button("Sign in again", () => location.reload()),
    onRetry && button("Retry", onRetry),
  );
}

export function toast(text) {
  const element = h("div.toast", text);
  fill(document.getElementById("toasts"), element);
  setTimeout(() => element.remove(), TOAST_MS);
}

/** An element that shows a spinner, then what `produce` gives, or the error. Its `reload` keeps the old content meanwhile. */
export function loaded(signal, produce) {
  const element = h("div.stack", spinner());
  let newest;
  element.reload = async () => {
    const attempt = (newest = Symbol());
    element.ariaBusy = "true";
    const content = await produce(element.reload).catch((error) => errorNotice(error, element.reload));
    if (signal.aborted || attempt !== newest) return;
    element.ariaBusy = "false";
    refill(element, content);
  };
  element.reload();
  return element;
}

/**
 * Calls `step` again and again while the page is visible, until the signal aborts. `step` may return another number of
 * seconds to wait. Returns an element that shows the error of the last step, if it had one. After a refusal it waits
 * for the user to retry.
 */
export function poll(signal, seconds, step) {
  const problem = h("div.slot");
  const run = async () => {
    while (!signal.aborted) {
      await untilVisible(signal);
      let pause = seconds;
      try {
        pause = (await step()) ?? seconds;
        fill(problem);
      } catch (error) {
        if (isRefused(error)) {
          await new Promise((retry) => {
            fill(problem, errorNotice(error, retry));
          });
          continue;
        }
        const shown = errorNotice({ code: error.code, message: `${error.message} The page keeps retrying.` });
        if (!signal.aborted && shown.textContent !== problem.textContent) fill(problem, shown);
      }
      await sleep(pause * 1000, signal);
    }
  };
  run().catch((error) => signal.aborted || reportError(error));
  return problem;
}

/**
 * An element that shows the result of `read`, which gives `{content, isChanging}`. It polls every `seconds`, and every
 * second while `isChanging`. Its `reload` reads at once.
 */
export function polled(pageSignal, seconds, read) {
  const [element, body] = [h("div"), h("div", spinner())];
  let polling;
  element.reload = () => {
    polling?.abort();
    polling = new AbortController();
    const signal = AbortSignal.any([pageSignal, polling.signal]);
    const step = async () => {
      const { content, isChanging } = await read(signal).finally(() => body.querySelector(".loading")?.remove());
      refill(body, content);
      return isChanging ? 1 : undefined;
    };
    refill(element, poll(signal, seconds, step), body);
  };
  element.reload();
  return element;
}

async function untilVisible(signal) {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true, signal }));
  }
}
