// The rates of the last minutes. They exist only in the page: the server keeps no history.

import { parseReading, Rates } from "../core/metrics.js";

export const POLL_SECONDS = 2;
const HISTORY_SECONDS = 15 * 60;

/** Readings further apart leave a gap in the graphs. */
const GAP_SECONDS = 15;

export class MetricHistory {
  /** Each is `{time, rates}`, with the time in seconds since 1970. One without rates begins a new line. */
  points = [];
  /** The newest answer of the server. */
  answer;
  #reading;

  constructor(client) {
    this.client = client;
  }

  async read(signal) {
    const answer = await this.client.admin("/v1/metrics", signal);
    const time = Date.now() / 1000;
    const seconds = time - (this.points.at(-1)?.time ?? 0);
    this.answer = answer;
    // A rate over a moment would be noise.
    if (seconds >= 0 && seconds < POLL_SECONDS / 2) return;
    const reading = parseReading(answer);
    const rates = seconds > 0 && seconds < GAP_SECONDS ? new Rates(this.#reading, reading, seconds) : undefined;
    this.#reading = reading;
    this.points = [...this.points.filter((point) => point.time > time - HISTORY_SECONDS), { time, rates }];
  }
}
