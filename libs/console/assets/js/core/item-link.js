// @ts-check
// The address of an item: `#/tables/orders/items?pk=c-1007&sk=o-7021`. Binary keys are base64.

import { fromText, toText } from "./plain.js";

/** @typedef {{name: string, type: string}} Key */

const PARAMETERS = ["pk", "sk"];

/**
 * @param {Record<string, object>} item
 * @param {Key[]} keys
 */
export const keyParameters = (item, keys) =>
  Object.fromEntries(keys.map(({ name }, position) => [PARAMETERS[position], toText(item[name])]));

/**
 * Undefined if the address names no item. Throws for an incomplete or invalid key.
 * @param {{get(name: string): string | null}} parameters
 * @param {Key[]} keys
 */
export function keyFromParameters(parameters, keys) {
  const texts = PARAMETERS.map((name) => parameters.get(name));
  if (texts.every((text) => text === null)) return undefined;
  return Object.fromEntries(
    keys.map(({ name, type }, position) => {
      if (!texts[position]) throw new Error(`The link has no value for the key ${name}.`);
      return [name, fromText(type, texts[position], name)];
    }),
  );
}
