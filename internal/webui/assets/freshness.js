// The rule for all refreshed content: what the server no longer confirms is marked as old, and what is
// gone or forbidden is hidden.

import { h, patch } from './dom.js';
import { localTime } from './format.js';
import { Problem, poll } from './request.js';
import { errorNotice, notice } from './widgets.js';

/** @import { Child } from './dom.js' */
/** @typedef {{ confirmed?: Date, error?: unknown }} Source */

// A server that hangs gives no error until the request times out.
const patience = 5000;

export class Freshness {
  /** It says what is wrong, and belongs above the contents. */
  element = h('div');
  #contents;
  #explain;
  /** @type {Set<Source>} The polls whose last request has failed or is overdue. */
  #troubled = new Set();

  /**
   * @param {Element[]} contents
   * @param {(error: unknown, age: Child) => Child} explain
   */
  constructor(contents, explain = errorNotice) {
    this.#contents = contents;
    this.#explain = explain;
  }

  /** Whether every poll has succeeded in time. */
  get isCurrent() {
    return this.#troubled.size === 0;
  }

  /**
   * Calls refresh now and then at an interval, until the signal aborts or the server rejects the request for good.
   * @param {number} ms
   * @param {AbortSignal} signal
   * @param {() => Promise<unknown>} refresh
   * @param {() => void} [changed] is called when isCurrent may have changed
   */
  async poll(ms, signal, refresh, changed) {
    /** @type {Source} */
    const source = {};
    /** @param {boolean} isTroubled */
    const update = (isTroubled) => {
      if (isTroubled) this.#troubled.add(source);
      else this.#troubled.delete(source);
      this.#render();
      changed?.();
    };
    signal.addEventListener('abort', () => this.#troubled.has(source) && update(false));
    await poll(ms, signal, () => {
      const overdue = setTimeout(() => !signal.aborted && update(true), patience);
      return refresh().finally(() => clearTimeout(overdue));
    }, (error) => {
      source.error = error;
      if (error === undefined) source.confirmed = new Date();
      update(error !== undefined);
    });
  }

  #render() {
    const sources = [...this.#troubled];
    const error = sources.find((source) => source.error !== undefined)?.error;
    const isGone = sources.some((source) => source.error instanceof Problem && [403, 404].includes(source.error.status));
    const confirmed = sources.find((source) => source.confirmed)?.confirmed;
    for (const content of this.#contents) {
      content.classList.toggle('gone', isGone && confirmed !== undefined);
      content.classList.toggle('old', confirmed !== undefined);
    }
    const age = confirmed && !isGone && h('p', {}, `What you see is from ${localTime(confirmed.toISOString()).replace(/\.\d+/, '')}, and may be out of date.`);
    if (error !== undefined) patch(this.element, this.#explain(error, age));
    else patch(this.element, sources.length > 0 && notice('warn', 'The server is slow to respond.', age));
  }
}
