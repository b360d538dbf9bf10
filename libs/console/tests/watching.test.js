import assert from "node:assert/strict";
import { test } from "node:test";

import { dateTime } from "../assets/js/core/format.js";
import { findings, lagOf } from "../assets/js/core/health.js";
import { axisTop, parseReading, Rates } from "../assets/js/core/metrics.js";

const reading = (texts) => parseReading({ nodes: Object.entries(texts).map(([name, metrics]) => ({ name, metrics })) });
const requests = (number) => `# HELP x\nstator_requests_total{operation="GetItem",code="ok"} ${number}\n# EOF`;

test("a node that restarts, vanishes or appears makes no spike", () => {
  const before = reading({ steady: requests(100), restarted: requests(5000), gone: requests(70), back: undefined });
  const after = reading({ steady: requests(120), restarted: requests(4), gone: undefined, back: requests(9000) });
  assert.equal(new Rates(before, after, 2).sum("stator_requests_total"), 12);
});

test("a quantile is the bound of its bucket", () => {
  const buckets = (...counts) =>
    ["0.001", "0.01", "0.1", "+Inf"]
      .map((bound, position) => `stator_request_seconds_bucket{le="${bound}",operation="Scan"} ${counts[position]}`)
      .join("\n");
  const before = reading({ a: buckets(0, 0, 500, 500) });
  const rates = new Rates(before, reading({ a: buckets(60, 199, 700, 700) }), 1);
  assert.deepEqual(
    [0.25, 0.99, 1].map((quantile) => rates.latencyBound(quantile).seconds),
    [0.001, 0.01, 0.1],
  );
  assert.equal(rates.latencyBound(1).isAbove, false);
  const slow = new Rates(before, reading({ a: buckets(0, 0, 501, 510) }), 1);
  assert.deepEqual(slow.latencyBound(0.99), { seconds: 0.1, isAbove: true });
  assert.equal(new Rates(before, before, 1).latencyBound(0.99), undefined);
  assert.deepEqual([0, 3, 100, 101].map(axisTop), [1, 4, 100, 200]);
});

const levels = (status) => findings(status).map(({ level }) => level);

test("the server's findings are only displayed", () => {
  assert.deepEqual(findings({ findings: [], groups: [{ leader: null }] }), []);
  const reported = ["error", "warning", "new", "note"].map((severity) => ({ severity, what: "a", remedy: "b" }));
  assert.deepEqual(levels({ findings: reported }), ["bad", "warn", "warn", "info"]);
  assert.deepEqual(findings({ findings: reported })[0], { level: "bad", what: "a", advice: "To do: b" });
});

test("a server that sends no findings does not count as healthy", () => {
  assert.deepEqual(levels({ nodes: [{ name: "a", state: "Ready" }] }), ["warn"]);
});

test("an unknown lag is no number", () => {
  assert.equal(lagOf(JSON.parse('{"lagEntries":18446744073709551615}')), undefined);
});

test("a time has the offset that applied then", () => {
  const inZone = (zone, time) => {
    process.env.TZ = zone;
    return dateTime(Date.parse(time) / 1000);
  };
  assert.equal(inZone("America/St_Johns", "2026-01-01T00:00Z"), "2025-12-31 20:30:00 UTC-03:30");
  assert.equal(inZone("Europe/London", "2026-07-01T00:00Z"), "2026-07-01 01:00:00 UTC+01:00");
  assert.equal(inZone("Europe/London", "2026-01-01T00:00Z"), "2026-01-01 00:00:00 UTC");
});
