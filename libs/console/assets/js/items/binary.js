// A binary value in the form: as base64, from and to a file, and as what it holds.

import { base64Size, fileKind, fromBase64, gunzip, hexDump, printableText, toBase64 } from "../core/bytes.js";
import { size } from "../core/format.js";
import { fromText } from "../core/plain.js";
import { ITEM_BYTES_MAX } from "../core/values.js";
import { download } from "../ui/browser.js";
import { button, textArea } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { fill, h } from "../ui/dom.js";
import { errorNotice, loaded } from "../ui/states.js";

const DUMP_BYTES_MAX = 4096;
const UNPACKED_BYTES_MAX = 4 * 2 ** 20;
const IMAGES = ["png", "jpeg", "gif", "webp"];

export function binaryField(node, path, redraw) {
  const problem = h("div.slot");
  const sizeText = () => size(base64Size(node.text));
  const length = h("small.muted.grow", sizeText());
  const attempt = (action) => async () => {
    fill(problem);
    try {
      await action();
    } catch (error) {
      fill(problem, errorNotice(error));
    }
  };
  const bytes = () => fromBase64(fromText("B", node.text, path).B);
  const upload = async () => {
    const [file] = picker.files;
    if (!file) return;
    if (file.size > ITEM_BYTES_MAX) throw new Error(`The file has ${size(file.size)}; the item limit is 400 KiB.`);
    node.text = toBase64(new Uint8Array(await file.arrayBuffer()));
    redraw();
  };
  const picker = h("input", {
    type: "file",
    hidden: true,
    "aria-label": `File for ${path}`,
    onchange: attempt(upload),
  });
  const oninput = ({ target }) => {
    node.text = target.value;
    length.textContent = sizeText();
  };
  return [
    textArea({ class: "base64", "aria-label": `Value of ${path}`, placeholder: "base64", value: node.text, oninput }),
    h(
      "div.row.snug",
      length,
      button(
        "View",
        attempt(() => showBytes(path, bytes())),
        "quiet",
      ),
      button(
        "Download",
        attempt(() => download(`${path}.${fileKind(bytes())?.replace("gzip", "gz") ?? "bin"}`, bytes())),
        "quiet",
      ),
      button("Upload", () => picker.click(), "quiet"),
      picker,
    ),
    problem,
  ];
}

function showBytes(path, bytes) {
  const body = h("div");
  const { signal } = openDialog({ title: `${path}, ${size(bytes.length)}`, kind: "wide", body });
  const unpacked = async () => {
    if (fileKind(bytes) !== "gzip") return contentView(bytes);
    const content = await gunzip(bytes, UNPACKED_BYTES_MAX);
    return [h("p.muted", `Compressed with gzip. Unpacked, ${size(content.length)}:`), contentView(content)];
  };
  body.append(loaded(signal, unpacked));
}

function contentView(bytes) {
  const kind = fileKind(bytes);
  if (IMAGES.includes(kind))
    return h("img.picture", { src: `data:image/${kind};base64,${toBase64(bytes)}`, alt: `A ${kind} image` });
  const text = printableText(bytes);
  if (text !== undefined) return h("pre.boxed", { tabindex: 0 }, text);
  return [
    h("pre.boxed.unwrapped", { tabindex: 0 }, hexDump(bytes.subarray(0, DUMP_BYTES_MAX))),
    bytes.length > DUMP_BYTES_MAX &&
      h("p.muted", `The first ${size(DUMP_BYTES_MAX)}. Download the value to see all of it.`),
  ];
}
