import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { test } from "node:test";

import { toHex } from "../assets/js/core/bytes.js";
import { hmac, sha256 } from "../assets/js/core/sha256.js";
import { queryString, signedHeaders } from "../assets/js/core/sigv4.js";

const bytes = (length) => Uint8Array.from({ length }, (_, position) => position * 131 + length);

test("hashes agree with node's at every length around a block", () => {
  for (const length of [...Array(200).keys(), 1_000_000]) {
    assert.equal(toHex(sha256(bytes(length))), createHash("sha256").update(bytes(length)).digest("hex"), `${length}`);
  }
});

test("HMACs agree with node's, also for keys longer than a block", () => {
  for (const length of [0, 1, 32, 63, 64, 65, 200]) {
    const expected = createHmac("sha256", bytes(length)).update(bytes(150)).digest("hex");
    assert.equal(toHex(hmac(bytes(length), bytes(150))), expected, `${length}`);
  }
});

test("a query is sorted, and escapes all that SigV4 does", () => {
  assert.equal(queryString({ table: "a b*(ß)~", days: 7 }), "days=7&table=a%20b%2A%28%C3%9F%29~");
});

test("a signature with a session token is the one that botocore makes", () => {
  const request = {
    method: "POST",
    path: "/",
    host: "tables.test:8000",
    headers: { "x-amz-target": "a.b" },
    body: '{"ß":1}',
  };
  const key = { id: "id", secret: "secret", sessionToken: "token" };
  const headers = signedHeaders(request, {
    key,
    region: "berlin-1",
    service: "dynamodb",
    time: new Date("2026-01-02T03:04:05.678Z"),
  });
  assert.equal(
    headers.authorization,
    "AWS4-HMAC-SHA256 Credential=id/20260102/berlin-1/dynamodb/aws4_request, " +
      "SignedHeaders=host;x-amz-date;x-amz-security-token;x-amz-target, " +
      "Signature=1358c8fb57c13ccf252ad8481a13cd06908c893a877b26c6f1484225eb745fdf",
  );
  assert.equal(headers.host, undefined);
});
