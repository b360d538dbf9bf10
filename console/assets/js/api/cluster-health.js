import { healthMark } from "../core/health.js";

/** Reads the cluster's status for all pages, so that the sidebar agrees with them. Sends `change` for a new `mark`. */
export class ClusterHealth extends EventTarget {
  /** @type {[label: string, level: string] | undefined} */
  mark;

  /** @param {import("./client.js").Client} client */
  constructor(client) {
    super();
    this.client = client;
  }

  /** @param {AbortSignal} signal */
  async read(signal) {
    try {
      const status = await this.client.admin("/v1/cluster", signal);
      this.#setMark(healthMark(status));
      return status;
    } catch (error) {
      if (!signal.aborted) this.#setMark(["Unknown", "warn"]);
      throw error;
    }
  }

  #setMark(mark) {
    if (mark?.[0] === this.mark?.[0]) return;
    this.mark = mark;
    this.dispatchEvent(new Event("change"));
  }
}
