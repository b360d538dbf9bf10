// Addresses of the pages: `#/tables/orders/items?read=…`.

export function link(parts, parameters = {}) {
  const query = new URLSearchParams(parameters).toString();
  return `#/${parts.map(encodeURIComponent).join("/")}${query && `?${query}`}`;
}

export const tableLink = (name, tab = "items", parameters = {}) => link(["tables", name, tab], parameters);

export function parseRoute(hash) {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(hash);
  const decode = (part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  };
  return { parts: path.split("/").filter(Boolean).map(decode), parameters: new URLSearchParams(query) };
}
