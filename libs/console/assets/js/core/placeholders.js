/** Keeps names and values out of the text of expressions, so that no name is mistaken for a reserved word or for syntax. */
export class Placeholders {
  #names = new Map();
  #values = [];

  name(name) {
    if (!this.#names.has(name)) this.#names.set(name, `#n${this.#names.size}`);
    return this.#names.get(name);
  }

  /** `a.b[0]` leads into maps and lists. A name in double quotes is taken as it is: `"a.b"`. */
  path(text) {
    const STEP = /(?:"((?:[^"]|"")+)"|([^.[\]"]+))((?:\[\d+\])*)(?:\.(?!$)|$)/gy;
    const steps = [...text.matchAll(STEP)];
    if (steps.map(([all]) => all).join("") !== text) return this.name(text);
    return steps
      .map(([, inQuotes, bare, positions]) => this.name(bare ?? inQuotes.replaceAll('""', '"')) + positions)
      .join(".");
  }

  value(value) {
    return `:v${this.#values.push(value) - 1}`;
  }

  /** The members of a request that explain the placeholders. */
  members() {
    const names = [...this.#names].map(([name, placeholder]) => [placeholder, name]);
    const values = this.#values.map((value, position) => [`:v${position}`, value]);
    return {
      ...(names.length > 0 && { ExpressionAttributeNames: Object.fromEntries(names) }),
      ...(values.length > 0 && { ExpressionAttributeValues: Object.fromEntries(values) }),
    };
  }
}

/** How `Placeholders.path` is told of the attribute with this name. */
export const asPath = (name) => (/[.[\]",]|^\s|\s$/.test(name) ? `"${name.replaceAll('"', '""')}"` : name);
