// Bytes as text, and what kind of file they are.

export const utf8 = (text) => new TextEncoder().encode(text);

/** Without encoding the text, which is slow for many short ones. */
export function utf8Length(text) {
  let length = text.length;
  for (let position = 0; position < text.length; position += 1) {
    const unit = text.charCodeAt(position);
    const isHalfOfPair = unit >= 0xd800 && unit < 0xe000;
    if (unit >= 0x80) length += unit < 0x800 || isHalfOfPair ? 1 : 2;
  }
  return length;
}

export const toHex = (bytes, separator = "") =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(separator);

export const isBase64 = (text) => text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text);

export const base64Size = (text) => Math.floor((text.replace(/={1,2}$/, "").length * 3) / 4);

export const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

export function toBase64(bytes) {
  // In pieces, because a call takes only so many arguments.
  let text = "";
  for (let start = 0; start < bytes.length; start += 8192) {
    text += String.fromCharCode(...bytes.subarray(start, start + 8192));
  }
  return btoa(text);
}

const SIGNATURES = [
  ["png", /^89504e47/],
  ["jpeg", /^ffd8ff/],
  ["gif", /^474946383[79]61/],
  ["webp", /^52494646.{8}57454250/],
  ["gzip", /^1f8b08/],
  ["zstd", /^28b52ffd/],
  ["zip", /^504b0304/],
  ["xls", /^d0cf11e0/],
  ["pdf", /^255044462d/],
  ["parquet", /^5041523115/],
];

/** The format that the first bytes announce, or undefined. */
export function fileKind(bytes) {
  const start = toHex(bytes.subarray(0, 12));
  return SIGNATURES.find(([, signature]) => signature.test(start))?.[0];
}

/** The bytes as text, or undefined if they are not printable UTF-8. */
export function printableText(bytes) {
  const text = new TextDecoder().decode(bytes);
  return /\ufffd|[^\P{Cc}\t\r\n]/u.test(text) ? undefined : text;
}

export function hexDump(bytes) {
  const lines = [];
  for (let start = 0; start < bytes.length; start += 16) {
    const row = bytes.subarray(start, start + 16);
    const letters = Array.from(row, (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·"));
    lines.push(`${start.toString(16).padStart(6, "0")}  ${toHex(row, " ").padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

/** Refuses what would be larger than `sizeMax` bytes, before it has taken the memory. */
export async function gunzip(bytes, sizeMax) {
  const reader = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const damaged = (cause) => {
    throw new Error("The gzip data is damaged, or has several parts. Unpack it first.", { cause });
  };
  const pieces = [];
  let size = 0;
  for (;;) {
    const { done, value } = await reader.read().catch(damaged);
    if (done) return new Uint8Array(await new Blob(pieces).arrayBuffer());
    size += value.length;
    if (size > sizeMax) {
      await reader.cancel();
      throw new Error(`Unpacked, it has more than ${sizeMax / 2 ** 20} MiB.`);
    }
    pieces.push(value);
  }
}
