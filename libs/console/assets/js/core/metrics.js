// Rates from two readings of `GET /v1/metrics`.

const SAMPLE = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)/;
const LABEL = /(\w+)="((?:[^"\\]|\\.)*)"/g;

const READS = ["GetItem", "BatchGetItem", "TransactGetItems", "Query", "Scan"];
const WRITES = ["PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem", "TransactWriteItems"];
export const THROTTLES = ["ProvisionedThroughputExceededException", "ThrottlingException", "RequestLimitExceeded"];
const FAULTS = ["InternalServerError", "ServiceUnavailable"];

/** The counters of an OpenMetrics text: a Map from name and labels to `{name, labels, value}`. */
function parseCounters(text) {
  const counters = new Map();
  for (const line of text.split("\n")) {
    const [, name, labels = "", value] = SAMPLE.exec(line) ?? [];
    if (!name || !/_(total|bucket|sum|count)$/.test(name)) continue;
    const pairs = Array.from(labels.matchAll(LABEL), ([, label, content]) => [label, content]);
    counters.set(`${name}{${labels}}`, { name, labels: Object.fromEntries(pairs), value: Number(value) });
  }
  return counters;
}

/** A Map from each node and cache that answered to its counters. */
export function parseReading({ nodes = [], caches = [] }) {
  const parsed = (kind, sources) =>
    sources
      .filter(({ metrics }) => metrics !== undefined)
      .map(({ name, metrics }) => [`${kind} ${name}`, parseCounters(metrics)]);
  return new Map([...parsed("node", nodes), ...parsed("cache", caches)]);
}

/** What grew between two readings, a second. A source that one of them lacks adds nothing, and so makes no spike. */
export class Rates {
  #grown = [];

  constructor(before, after, seconds) {
    for (const [source, counters] of after) {
      if (!before.has(source)) continue;
      for (const [id, { name, labels, value }] of counters) {
        const old = before.get(source).get(id)?.value ?? 0;
        // A counter that fell has begun anew.
        const growth = value < old ? value : value - old;
        // A quantile needs the bounds of empty buckets, too.
        const isBound = name === "stator_request_seconds_bucket" && this.#isNewBound(labels.le);
        if (growth > 0 || isBound) this.#grown.push({ name, labels, rate: growth / seconds });
      }
    }
  }

  #bounds = new Set();

  #isNewBound(bound) {
    return !this.#bounds.has(bound) && Boolean(this.#bounds.add(bound));
  }

  sum(name, matches = () => true) {
    return this.#grown.reduce(
      (sum, found) => (found.name === name && matches(found.labels) ? sum + found.rate : sum),
      0,
    );
  }

  labelValues(name, label) {
    return [...new Set(this.#grown.filter((found) => found.name === name).map(({ labels }) => labels[label]))];
  }

  /** In seconds. Undefined without requests. */
  meanLatency(matches) {
    const requests = this.sum("stator_request_seconds_count", matches);
    return requests > 0 ? this.sum("stator_request_seconds_sum", matches) / requests : undefined;
  }

  /**
   * The quantile is at most `seconds`, or with `isAbove` it exceeds the histogram's highest bound.
   * @returns {{seconds: number, isAbove: boolean} | undefined}
   */
  latencyBound(quantile, matches = () => true) {
    const upTo = (bound) =>
      this.sum("stator_request_seconds_bucket", (labels) => labels.le === bound && matches(labels));
    const all = upTo("+Inf");
    if (all === 0) return undefined;
    const bounds = [...this.#bounds].filter((bound) => bound !== "+Inf").sort((left, right) => left - right);
    const upper = bounds.find((bound) => upTo(bound) >= all * quantile);
    return { seconds: Number(upper ?? bounds.at(-1)), isAbove: upper === undefined };
  }
}

export function operationKind({ operation }) {
  if (READS.includes(operation)) return "read";
  if (WRITES.includes(operation)) return "write";
  return operation?.includes("Execute") ? "partiql" : "other";
}

export function outcomeKind({ code }) {
  if (code === "ok") return "ok";
  if (THROTTLES.includes(code)) return "throttled";
  return FAULTS.includes(code) ? "fault" : "refused";
}

/** The top of a graph's axis: 1, 2, 4, 6 or 8 times a power of ten, so that its half is round, too. */
export function axisTop(highest) {
  if (!(highest > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(highest));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => power * factor >= highest * 0.9999);
}
