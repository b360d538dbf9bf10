// The clipboard, downloads, and what the browser remembers.

import { h } from "./dom.js";

/** Returns whether it worked. */
export async function copyText(text) {
  if (navigator.clipboard)
    return navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
  // Pages on plain HTTP have only the old way.
  const put = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", put);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", put);
  return isCopied;
}

export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** Never for keys. */
export function recall(name, otherwise) {
  try {
    return JSON.parse(localStorage.getItem(`stator.${name}`)) ?? otherwise;
  } catch {
    return otherwise;
  }
}

export function keep(name, value) {
  try {
    localStorage.setItem(`stator.${name}`, JSON.stringify(value));
  } catch {
    // The storage is full or turned off. The console works without it.
  }
}
