// From the bytes of a file to its text (docs/reference/item-files.md).

import { fileKind, gunzip } from "./bytes.js";

/** The browser holds the file and its items in memory. */
export const FILE_BYTES_MAX = 32 * 2 ** 20;

const REFUSALS = {
  zip: "This is an Excel workbook or a zip archive. Save the sheet as CSV, or unpack the archive.",
  xls: "This is an Excel workbook. Save the sheet as CSV.",
  zstd: "This file is compressed with zstd. Unpack it, or use stator import.",
};

/** `encoding` is empty for UTF-8 and UTF-16, which are recognised, or `windows-1252`. */
export async function fileText(bytes, encoding = "") {
  const content = fileKind(bytes) === "gzip" ? await gunzip(bytes, FILE_BYTES_MAX) : bytes;
  const kind = fileKind(content);
  if (kind) throw new Error(REFUSALS[kind] ?? `This is a ${kind} file, not CSV or JSON.`);
  let text;
  try {
    text = new TextDecoder(encoding || unicodeEncoding(content), { fatal: true }).decode(content);
  } catch (cause) {
    throw new Error("The file is neither UTF-8 nor UTF-16. If Excel saved it, choose the encoding Windows-1252.", {
      cause,
    });
  }
  if (text.slice(0, 4).includes("\0")) throw new Error("The file is not text in UTF-8 or UTF-16.");
  return text;
}

/** Without a byte-order mark, UTF-16 shows by the zeros of its ASCII characters. */
function unicodeEncoding(bytes) {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  const zeros = [0, 0];
  bytes.subarray(0, 200).forEach((byte, position) => (zeros[position % 2] += Number(byte === 0)));
  if (Math.abs(zeros[0] - zeros[1]) <= Math.min(bytes.length, 200) / 10) return "utf-8";
  return zeros[1] > zeros[0] ? "utf-16le" : "utf-16be";
}

/** A function from a position in the text to its line, counted from 1. */
export function lineFinder(text) {
  const ends = Array.from(text.matchAll(/\r\n|\r|\n/g), ({ index }) => index);
  return (position) => {
    let [low, high] = [0, ends.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (ends[middle] < position) low = middle + 1;
      else high = middle;
    }
    return low + 1;
  };
}

/** The position behind the line that has `position`. */
export function nextLine(text, position) {
  const LINE = /[^\r\n]*(?:\r\n|\r|\n|$)/y;
  LINE.lastIndex = position;
  return position + LINE.exec(text)[0].length;
}
