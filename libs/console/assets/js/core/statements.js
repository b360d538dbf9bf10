// The text of the PartiQL editor, and its history.

const HISTORY_MAX = 100;

/** Strings, names in quotes, comments, and any other character. */
const TOKEN = /'[^']*'?|"[^"]*"?|--.*|\/\*[^]*?(?:\*\/|$)|[^]/g;

/** Cuts at semicolons, and leaves comments out. */
export function splitStatements(text) {
  const statements = [""];
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === ";") statements.push("");
    else statements[statements.length - 1] += /^(--|\/\*)/.test(token) ? " " : token;
  }
  return statements.map((statement) => statement.trim()).filter(Boolean);
}

export const isSelect = (statement) => /^select\b/i.test(statement);

export function parameterCount(statement) {
  return [...statement.matchAll(TOKEN)].filter(([token]) => token === "?").length;
}

/** Statements to begin with, by their first word. */
export function templates({ name, partitionKey, sortKey }) {
  const quote = (text, mark) => mark + text.replaceAll(mark, mark + mark) + mark;
  const sample = ({ type }) => ({ S: "'value'", N: "1", B: "?" })[type];
  const keys = sortKey ? [partitionKey, sortKey] : [partitionKey];
  const where = (some) => some.map((key) => `${quote(key.name, '"')} = ${sample(key)}`).join(" AND ");
  return {
    SELECT: `SELECT * FROM "${name}"\nWHERE ${where([partitionKey])}`,
    INSERT: `INSERT INTO "${name}"\nVALUE {${keys.map((key) => `${quote(key.name, "'")}: ${sample(key)}`).join(", ")}}`,
    UPDATE: `UPDATE "${name}"\nSET "attribute" = 'value'\nWHERE ${where(keys)}`,
    DELETE: `DELETE FROM "${name}"\nWHERE ${where(keys)}`,
  };
}

/** The history with this entry first. A text appears once, and pinned ones never fall out. */
export function remember(history, entry) {
  const isPinned = history.some((old) => old.text === entry.text && old.isPinned);
  const all = [{ ...entry, isPinned }, ...history.filter(({ text }) => text !== entry.text)];
  return all.filter((kept, position) => kept.isPinned || position < HISTORY_MAX);
}
