// @ts-check
// Attribute names for completion. They come from items that the user has read, so completion costs no capacity.

import { indexKeysOf, keysOf } from "../core/table.js";

const NAMES_PER_TABLE_MAX = 500;

/** @type {Map<string, Set<string>>} */
const seen = new Map();

/**
 * @param {{region: string}} client
 * @param {{name: string}} table
 * @param {string[]} names
 */
export function rememberAttributes(client, table, names) {
  seen.set(idOf(client, table), new Set([...attributeNames(client, table), ...names].slice(0, NAMES_PER_TABLE_MAX)));
}

/** @returns {string[]} The keys first. */
export function attributeNames(client, table) {
  const keys = [...keysOf(table), ...indexKeysOf(table)].map(({ name }) => name);
  return [...new Set([...keys, ...(seen.get(idOf(client, table)) ?? [])])];
}

const idOf = ({ region }, { name }) => `${region}/${name}`;
