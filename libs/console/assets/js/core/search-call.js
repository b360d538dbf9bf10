// Turns the form of a vector search into a SearchVectors request.

import { Placeholders } from "./placeholders.js";
import { fromText } from "./plain.js";

/**
 * @typedef {{name: string, type: string, isHash: boolean, operator: string, text: string}} SearchTerm
 * @typedef {{vector: string, topK: number | null, terms: SearchTerm[]}} SearchForm
 */

/**
 * Returns a term without a value for each attribute of the index's search schema.
 * @returns {SearchTerm[]}
 */
export const emptyTerms = ({ AttributeDefinitions }, { SearchSchema = [] }) =>
  SearchSchema.map(({ AttributeName: name, SearchSchemaElementType: role }) => ({
    name,
    type: AttributeDefinitions.find(({ AttributeName }) => AttributeName === name).AttributeType,
    isHash: role === "HASH",
    operator: "=",
    text: "",
  }));

/**
 * Throws while the form is not complete. A filter without a value is left out.
 * @param {string} TableName
 * @param {{IndexName: string, Dimensions: number}} index
 * @param {SearchForm} form
 */
export function searchInput(TableName, { IndexName, Dimensions }, { vector, topK, terms }) {
  const numbers = vector.split(/[\s,[\]]+/).filter(Boolean);
  const SearchVector = numbers.map((text) => fromText("N", text, "The vector"));
  if (numbers.length !== Dimensions) throw new Error(`The vector needs ${Dimensions} numbers, not ${numbers.length}.`);
  if (!Number.isInteger(topK) || topK < 1 || topK > 100) throw new Error("Results must be 1 to 100.");
  const placeholders = new Placeholders();
  const conditions = terms.flatMap(({ name, type, isHash, operator, text }) => {
    if (text !== "") return `${placeholders.name(name)} ${operator} ${placeholders.value(fromText(type, text, name))}`;
    if (isHash) throw new Error(`${name} needs a value.`);
    return [];
  });
  return {
    TableName,
    IndexName,
    SearchVector,
    TopK: topK,
    ...(conditions.length > 0 && { SearchConditionExpression: conditions.join(" AND ") }),
    ...placeholders.members(),
  };
}
