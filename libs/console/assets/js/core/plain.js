// Attribute values without their types: as plain JSON, as the text of a field, and as a line in a grid.

import { base64Size } from "./bytes.js";
import { jsonNumber } from "./decimal.js";
import { quoted, shorten, size } from "./format.js";
import { JsonNumber, parseJson, writeJson } from "./json.js";
import { attribute, checkValue, isSet, mapValues, setMembers, typeOf } from "./values.js";

const PREVIEW_LENGTH = 160;

/** Sets become lists, and binary values base64. */
export function toPlain(value) {
  const [[type, content]] = Object.entries(value);
  if (type === "N") return new JsonNumber(jsonNumber(content));
  if (type === "NULL") return null;
  if (type === "M") return mapValues(content, toPlain);
  if (type === "L") return content.map(toPlain);
  return isSet(type) ? setMembers(value).map(toPlain) : content;
}

/** Plain JSON has no sets and no binary values. Where `former` had one and the JSON still fits, the type stays. */
export function fromPlain(json, former = {}) {
  if (json === null) return { NULL: true };
  if (json instanceof JsonNumber) return { N: json.text };
  if (typeof json === "boolean") return { BOOL: json };
  if (typeof json === "string") return "B" in former ? { B: json } : { S: json };
  if (!Array.isArray(json))
    return { M: mapValues(json, (member, name) => fromPlain(member, attribute(former.M, name))) };

  const type = typeOf(former);
  if (isSet(type)) {
    const members = json.map((member) => fromPlain(member, { [type[0]]: "" })[type[0]]);
    if (members.length > 0 && !members.includes(undefined)) return { [type]: members };
  }
  return { L: listFromPlain(json, former.L ?? []) };
}

/** A member that only moved keeps its types. An edited one takes those of its position, unless their owner moved. */
function listFromPlain(members, formers) {
  const texts = members.map((member) => writeJson(member));
  const formerTexts = formers.map((former) => writeJson(toPlain(former)));
  const formerByText = new Map(formerTexts.map((text, position) => [text, formers[position]]));
  const remaining = new Set(texts);
  return members.map((member, position) => {
    if (texts[position] === formerTexts[position]) return formers[position];
    const edited = remaining.has(formerTexts[position]) ? undefined : formers[position];
    return formerByText.get(texts[position]) ?? fromPlain(member, edited);
  });
}

export const plainItem = (item) => mapValues(item, toPlain);

/** A string as it is, binary as base64, everything else as JSON. */
export const toText = (value) => value.S ?? value.B ?? writeJson(toPlain(value));

/** Reads what somebody typed, or a cell of a CSV file. `type` may also be `JSON`. `path` names it in errors. */
export function fromText(type, text, path) {
  const value = unchecked(type, text, path);
  checkValue(value, path);
  return value;
}

function unchecked(type, text, path) {
  if (type === "S") return { S: text };
  if (type === "N") return { N: text.trim() };
  if (type === "B") return { B: text.replace(/\s/g, "") };
  if (type === "NULL") return { NULL: true };
  if (type === "BOOL") {
    const word = text.trim().toLowerCase();
    if (word !== "true" && word !== "false") throw new Error(`${path}: ${quoted(text)} is neither true nor false.`);
    return { BOOL: word === "true" };
  }
  let value;
  try {
    value = fromPlain(parseJson(text), { [type]: undefined });
  } catch (cause) {
    throw new Error(`${path}: not JSON. ${cause.message}`, { cause });
  }
  if (type !== "JSON" && typeOf(value) !== type) throw new Error(`${path}: ${quoted(text)} is not of type ${type}.`);
  return value;
}

/** One short line, however large the value is. */
export function preview(value) {
  if ("B" in value)
    return base64Size(value.B) <= 24 ? value.B || "0 B" : `${value.B.slice(0, 12)}… ${size(base64Size(value.B))}`;
  if (value.S === "") return '""';
  return shorten(toText(value), PREVIEW_LENGTH).replace(/\r\n|\r|\n/g, "↵");
}
