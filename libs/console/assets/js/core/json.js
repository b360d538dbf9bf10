// JSON whose numbers keep all their digits, and whose errors name their place.

const DEPTH_MAX = 200;
const SPACE = /[ \t\r\n\ufeff]*/y;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const WORD = /true|false|null/y;

export class JsonNumber {
  constructor(text) {
    this.text = text;
  }
}

export const isObject = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !(value instanceof JsonNumber);

/** Reads values one after another. After an error, `position` is where it was found. */
export class JsonReader {
  position = 0;
  /** Where in the text each object began. */
  starts = new WeakMap();

  constructor(text) {
    this.text = text;
  }

  isAtEnd() {
    this.#match(SPACE);
    return this.position >= this.text.length;
  }

  value(depth = 0) {
    if (depth > DEPTH_MAX) throw new SyntaxError("the values are nested too deeply");
    if (this.#take("{")) return this.#object(depth);
    if (this.#take("[")) return this.#members("]", () => this.value(depth + 1));
    if (this.text[this.position] === '"') return this.#string();
    const number = this.#match(NUMBER);
    if (number) return new JsonNumber(number);
    const word = this.#match(WORD);
    if (word) return JSON.parse(word);
    throw this.#expected("a value");
  }

  #object(depth) {
    const start = this.position - 1;
    const names = new Set();
    const entries = this.#members("}", () => {
      if (this.isAtEnd() || this.text[this.position] !== '"') throw this.#expected("a name in double quotes");
      const name = this.#string();
      if (names.has(name)) throw new SyntaxError(`the name ${JSON.stringify(name)} appears twice`);
      names.add(name);
      if (!this.#take(":")) throw this.#expected("a colon");
      return [name, this.value(depth + 1)];
    });
    const object = Object.fromEntries(entries);
    this.starts.set(object, start);
    return object;
  }

  #members(end, read) {
    const members = [];
    if (this.#take(end)) return members;
    do members.push(read());
    while (this.#take(","));
    if (!this.#take(end)) throw this.#expected(`a comma or ${end}`);
    return members;
  }

  #string() {
    const { text, position } = this;
    let end = position + 1;
    while (end < text.length && text[end] !== '"' && text[end] !== "\n") end += text[end] === "\\" ? 2 : 1;
    try {
      const string = JSON.parse(text.slice(position, end + 1));
      this.position = end + 1;
      return string;
    } catch (cause) {
      throw new SyntaxError("a string is not closed, or has a wrong escape or a control character", { cause });
    }
  }

  #take(character) {
    const isThere = !this.isAtEnd() && this.text[this.position] === character;
    if (isThere) this.position += 1;
    return isThere;
  }

  #match(pattern) {
    pattern.lastIndex = this.position;
    const found = pattern.exec(this.text)?.[0] ?? "";
    this.position += found.length;
    return found;
  }

  #expected(what) {
    const found = this.isAtEnd() ? "the end" : JSON.stringify(this.text[this.position]);
    return new SyntaxError(`expected ${what}, found ${found}`);
  }
}

export function parseJson(text) {
  const reader = new JsonReader(text);
  try {
    const value = reader.value();
    if (!reader.isAtEnd()) throw new SyntaxError("there is more text after the value");
    return value;
  } catch (cause) {
    const lines = text.slice(0, reader.position).split("\n");
    throw new SyntaxError(`Line ${lines.length}, column ${lines.at(-1).length + 1}: ${cause.message}.`, { cause });
  }
}

/** With `indent`, one member a line. */
export function writeJson(value, indent = "", margin = "\n") {
  if (value instanceof JsonNumber) return value.text;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const inner = margin + indent;
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const members = Object.entries(value).map(([name, member]) => {
    const text = writeJson(member, indent, inner);
    return Array.isArray(value) ? text : `${JSON.stringify(name)}:${indent && " "}${text}`;
  });
  if (!indent || members.length === 0) return open + members.join(",") + close;
  return open + inner + members.join(`,${inner}`) + margin + close;
}
