// @ts-check
import { isDenied } from "../core/access.js";
import { healthMark } from "../core/health.js";

/** Reads the cluster's status for all pages, so that the sidebar agrees with them. Sends `change` for a new state. */
export class ClusterHealth extends EventTarget {
  /** @type {[label: string, level: string] | undefined} */
  mark;
  /** @type {import("../core/access.js").Failure | undefined} Of the last reading. */
  error;

  /** @param {import("./client.js").Client} client */
  constructor(client) {
    super();
    this.client = client;
  }

  /** @param {AbortSignal} signal */
  async read(signal) {
    try {
      const status = await this.client.admin("/v1/cluster", signal);
      this.#set(healthMark(status));
      return status;
    } catch (error) {
      if (!signal.aborted) this.#set(isDenied(error) ? undefined : ["Unknown", "warn"], error);
      throw error;
    }
  }

  #set(mark, error) {
    if (mark?.[0] === this.mark?.[0] && error?.code === this.error?.code) return;
    Object.assign(this, { mark, error });
    this.dispatchEvent(new Event("change"));
  }
}
