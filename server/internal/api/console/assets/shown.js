// Keeps the records on a page equal to the stored ones, so that erased data does not stay on a screen.

import { get, path } from './api.js';
import { reload } from './page.js';
import { Problem } from './request.js';
import { notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { RecordsPage, StoredRecord } from './types.js' */

/**
 * @typedef {object} Shown
 * @property {string} topic
 * @property {string} revision of the topic, at which the record was read
 * @property {StoredRecord} record
 * @property {HTMLElement} row Once it has left the page, the record is forgotten.
 * @property {(record: StoredRecord | undefined) => HTMLElement | undefined} replace puts a new row into the
 *   page and returns it, or only removes the old one if the record is gone
 */

/** @typedef {Pick<Shown, 'topic' | 'revision' | 'row'>} Quote A text with data from an unknown record of a topic. */

const interval = 1000;
const offsetsPerRead = 200;

/** @param {string} topic */
export function startOver(topic) {
  reload(notice('warn', `The topic ${topic} was deleted, created again or restored.`, 'The page has started over.'));
}

export class ShownRecords {
  #page;
  #clip;
  /** @type {Shown[]} */
  #all = [];
  /** @type {Quote[]} */
  #quotes = [];

  /**
   * @param {Page} page
   * @param {number} clip with which the records are read
   */
  constructor(page, clip) {
    this.#page = page;
    this.#clip = clip;
    page.poll(interval, () => this.#check());
  }

  /** @param {Shown} shown */
  add(shown) {
    this.#all.push(shown);
  }

  /**
   * Removes a quote after any erasure in its topic, because its record cannot be read again.
   * @param {Quote} quote
   */
  addQuote(quote) {
    this.#quotes.push(quote);
  }

  /** @param {(record: StoredRecord) => boolean} isGone */
  remove(isGone) {
    for (const shown of this.#all) if (isGone(shown.record)) shown.replace(undefined);
  }

  async #check() {
    this.#quotes = this.#quotes.filter((quote) => quote.row.isConnected);
    for (const { topic, revision, row } of this.#quotes) {
      if ((await this.#revisionOf(topic)) !== revision) row.remove();
    }
    this.#all = this.#all.filter((shown) => shown.row.isConnected);
    for (const [topic, all] of Map.groupBy(this.#all, (shown) => shown.topic)) {
      const revision = await this.#revisionOf(topic);
      const outdated = all.filter((shown) => shown.revision !== revision);
      if (outdated.some((shown) => shown.revision.split('/')[0] !== revision.split('/')[0])) {
        startOver(topic);
        return;
      }
      for (const [partition, part] of Map.groupBy(outdated, (shown) => shown.record.partition)) await this.#readAgain(topic, partition, part);
    }
  }

  /**
   * Returns '' for a topic that is deleted.
   * @param {string} topic
   */
  async #revisionOf(topic) {
    try {
      /** @type {RecordsPage} */
      const { revision } = await get(path`/topics/${topic}/records`, { partition: 0, after: 'end', limit: 1, clip: 1 }, this.#page.signal);
      return revision;
    } catch (error) {
      if (error instanceof Problem && error.status === 404) return '';
      throw error;
    }
  }

  /**
   * @param {string} topic
   * @param {number} partition
   * @param {Shown[]} outdated
   */
  async #readAgain(topic, partition, outdated) {
    for (let left = outdated; left.length > 0; ) {
      const offsets = left.map((shown) => shown.record.offset);
      const offset = Math.min(...offsets);
      const limit = Math.max(...offsets.filter((other) => other < offset + offsetsPerRead)) - offset + 1;
      /** @type {RecordsPage} */
      const { records, revision } = await get(path`/topics/${topic}/records`, { partition, offset, limit, clip: this.#clip }, this.#page.signal);
      const last = records.at(-1)?.offset ?? offset;
      for (const shown of left.filter(({ record }) => record.offset <= last)) {
        const stored = records.find((record) => record.offset === shown.record.offset);
        if (!stored || contentOf(stored) !== contentOf(shown.record)) shown.row = shown.replace(stored) ?? shown.row;
        Object.assign(shown, { revision, record: stored ?? shown.record });
      }
      left = left.filter(({ record }) => record.offset > last);
    }
  }
}

/** @param {StoredRecord} record */
function contentOf({ key, keyBase64, value, valueBase64, headers }) {
  return JSON.stringify([key, keyBase64, value, valueBase64, headers]);
}
