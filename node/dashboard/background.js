// Responses for which the node asks other machines. No view waits for them: a partner's line may be slow or down.

import { get } from "./api.js";
import { redraw } from "./dom.js";

const FRESH_MS = 2000;

/** Keeps the latest response of one path at a time. */
export class BackgroundReader {
  #latest = {};

  /**
   * { response, error } as known now. If that is stale, asks again and redraws. An error leaves the earlier response.
   * Once it `isFinal`, the next response stays fresh.
   */
  read(path, isFinal = false) {
    if (this.#latest.path !== path) this.#latest = { path, staleAt: 0 };
    if (performance.now() >= this.#latest.staleAt) this.#renew(this.#latest, isFinal);
    return this.#latest;
  }

  /** Have the next `read` ask again, whatever a request under way brings. */
  expire() {
    this.#latest = { ...this.#latest, staleAt: 0 };
  }

  async #renew(latest, isFinal) {
    latest.staleAt = Infinity;
    try {
      latest.response = await get(latest.path);
      latest.error = null;
    } catch (error) {
      latest.error = error;
    }
    latest.staleAt = isFinal && !latest.error ? Infinity : performance.now() + FRESH_MS;
    redraw();
  }
}
