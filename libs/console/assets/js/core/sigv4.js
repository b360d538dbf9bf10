// AWS Signature Version 4, for requests whose path needs no escaping.

import { toHex, utf8 } from "./bytes.js";
import { hmac, sha256 } from "./sha256.js";

/** In the form that is signed, which a server reads like any other. */
export function queryString(parameters) {
  const escaped = (text) =>
    encodeURIComponent(text).replace(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
  return Object.keys(parameters)
    .sort()
    .map((name) => `${name}=${escaped(parameters[name])}`)
    .join("&");
}

/** The headers to send. `host` is signed and not returned, because the browser sets it. Names are in lower case. */
export function signedHeaders({ method, path, query = "", host, headers, body }, { key, region, service, time }) {
  const stamp = time.toISOString().replace(/[-:]|\.\d+/g, "");
  const sent = { ...headers, "x-amz-date": stamp };
  if (key.sessionToken) sent["x-amz-security-token"] = key.sessionToken;

  const signed = { ...sent, host };
  const names = Object.keys(signed).sort();
  const lines = names.map((name) => `${name}:${signed[name]}\n`).join("");
  const canonical = [method, path, query, lines, names.join(";"), digest(body)].join("\n");

  const scope = [stamp.slice(0, 8), region, service, "aws4_request"];
  const text = ["AWS4-HMAC-SHA256", stamp, scope.join("/"), digest(canonical)].join("\n");
  const signature = [...scope, text].reduce((secret, part) => hmac(secret, utf8(part)), utf8(`AWS4${key.secret}`));
  const credential = [key.id, ...scope].join("/");
  return {
    ...sent,
    authorization: `AWS4-HMAC-SHA256 Credential=${credential}, SignedHeaders=${names.join(";")}, Signature=${toHex(signature)}`,
  };
}

const digest = (text) => toHex(sha256(utf8(text)));
