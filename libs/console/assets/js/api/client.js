// Signed calls to the page's own origin. The key lives in this object and nowhere else.

import { THROTTLES } from "../core/metrics.js";
import { isScalingOperation } from "../core/scaling.js";
import { queryString, signedHeaders } from "../core/sigv4.js";

const DEADLINE_MS = 30_000;
const ATTEMPTS_MAX = 5;
const STREAM_OPERATIONS = ["DescribeStream", "GetShardIterator", "GetRecords"];
const QUERY_VERSIONS = { iam: "2010-05-08", sts: "2011-06-15" };
const TIMEOUT_MS = 2 * 60_000;

/** `code` is the name of DynamoDB's error, or `NoAnswer`. `body` is the whole answer. */
class ApiError extends Error {
  constructor(code, message, { status = 0, body = {} } = {}) {
    super(message);
    Object.assign(this, { code, status, body });
  }
}

/** Rejects as soon as the signal aborts. */
export function sleep(milliseconds, signal) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const abort = () => {
      clearTimeout(timer);
      reject(signal.reason);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", abort);
      resolve();
    }, milliseconds);
    signal?.addEventListener("abort", abort, { once: true });
  });
}

export const backOff = (attempt, signal) => sleep(Math.min(100 * 2 ** attempt, 3000) * (0.5 + Math.random()), signal);

export class Client {
  #key;
  #callerArn;

  /** `settings` is settings.json, with `clockOffsetMs`: how far the server's clock is ahead of the browser's. */
  constructor(settings, key, region) {
    this.settings = settings;
    this.region = region;
    this.keyId = key.id;
    this.#key = key;
  }

  /** Where commands that people copy should go. */
  get target() {
    return { endpoint: this.settings.endpoint ?? location.origin, region: this.region };
  }

  /** Retries what was throttled, which had no effect. Nothing else: a write without an answer may have happened. */
  async call(operation, input, signal) {
    const { service, api, version } = protocolOf(operation);
    const headers = { "content-type": `application/x-amz-json-${version}`, "x-amz-target": `${api}.${operation}` };
    const request = { method: "POST", path: "/", headers, body: JSON.stringify(input) };
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await this.#send(request, service, signal);
      } catch (error) {
        const isUnknown = error instanceof ApiError && (error.status === 0 || error.status >= 500);
        if (isUnknown && mayWrite(operation, input)) error.message += " The change may or may not have been made.";
        if (!THROTTLES.includes(error.code) || attempt === ATTEMPTS_MAX) throw error;
      }
      await backOff(attempt, signal);
    }
  }

  /** For work on many items, which is expected to use up a table's capacity. The signal ends only the waiting, never a request. */
  async callPatiently(operation, input, signal) {
    const deadline = performance.now() + TIMEOUT_MS;
    for (;;) {
      signal?.throwIfAborted();
      try {
        return await this.call(operation, input);
      } catch (error) {
        if (!THROTTLES.includes(error.code) || performance.now() > deadline) throw error;
      }
    }
  }

  admin(path, signal, parameters = {}) {
    const request = { method: "GET", path, query: queryString(parameters), headers: {}, body: "" };
    return this.#send(request, "stator-admin", signal);
  }

  /**
   * @param {"iam" | "sts"} service
   * @param {string} Action
   * @param {Record<string, string>} input
   * @param {string} element
   * @param {AbortSignal} [signal]
   * @returns {Promise<string>} The text of that element of the answer.
   */
  query(service, Action, input, element, signal) {
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const body = new URLSearchParams({ Action, Version: QUERY_VERSIONS[service], ...input }).toString();
    return this.#send({ method: "POST", path: "/", headers, body }, service, signal, ({ ok, status }, text) => {
      if (ok && xmlText(text, element)) return xmlText(text, element);
      const message = xmlText(text, "Message") ?? `The endpoint did not answer ${Action}.`;
      throw new ApiError(xmlText(text, "Code") ?? `HTTP ${status}`, message, { status });
    });
  }

  /** @returns {Promise<string | undefined>} Undefined if the endpoint does not tell, as Amazon's DynamoDB does not. */
  async callerArn() {
    return (this.#callerArn ??= await this.query("sts", "GetCallerIdentity", {}, "Arn").catch(() => undefined));
  }

  async #send(request, service, signal, read = readAnswer) {
    const host = this.settings.signedHost ?? location.host;
    const time = new Date(Date.now() + this.settings.clockOffsetMs);
    const headers = signedHeaders({ ...request, host }, { key: this.#key, region: this.region, service, time });
    const deadline = AbortSignal.timeout(DEADLINE_MS);
    let response, text;
    try {
      response = await fetch(request.query ? `${request.path}?${request.query}` : request.path, {
        method: request.method,
        headers,
        body: request.body || undefined,
        cache: "no-store",
        signal: signal ? AbortSignal.any([signal, deadline]) : deadline,
      });
      text = await response.text();
    } catch {
      signal?.throwIfAborted();
      throw new ApiError(
        "NoAnswer",
        deadline.aborted
          ? `${location.host} did not answer in ${DEADLINE_MS / 1000} seconds.`
          : `${location.host} cannot be reached.`,
      );
    }
    return read(response, text);
  }
}

function protocolOf(operation) {
  if (isScalingOperation(operation))
    return { service: "application-autoscaling", api: "AnyScaleFrontendService", version: "1.1" };
  const api = STREAM_OPERATIONS.includes(operation) ? "DynamoDBStreams_20120810" : "DynamoDB_20120810";
  return { service: "dynamodb", api, version: "1.0" };
}

const mayWrite = (operation, { Statement = "" }) =>
  !/^(Get|List|Describe|Query|Scan|Search)/.test(operation) && !/^select/i.test(Statement);

const ENTITIES = { lt: "<", gt: ">", amp: "&", quot: '"', apos: "'" };

// DOMParser reports malformed input with inline styles, which the content security policy forbids.
const xmlText = (xml, name) =>
  new RegExp(`<${name}>([^<]*)<`).exec(xml)?.[1].replace(/&(lt|gt|amp|quot|apos);/g, (_, entity) => ENTITIES[entity]);

function readAnswer({ ok, status }, text) {
  let body;
  try {
    body = JSON.parse(text || "{}");
  } catch {
    throw new ApiError(`HTTP ${status}`, text.slice(0, 300), { status });
  }
  if (ok) return body;
  const code = body.__type?.split("#").at(-1) ?? (status === 403 ? "AccessDeniedException" : `HTTP ${status}`);
  throw new ApiError(code, body.message ?? body.Message ?? "The server gave no reason.", { status, body });
}
