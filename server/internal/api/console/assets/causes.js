// Finds the key and the cause of the rows that instances list. A row has only the position of a record and a sealed
// text, so that both need Read on the record's topic, and neither outlives an erasure.

import { get, path } from './api.js';
import { positionOf } from './checkpoints.js';
import { headerOf } from './record.js';
import { Problem } from './request.js';

/** @import { Item } from './checkpoints.js' */
/** @import { Discovery } from './discovery.js' */
/** @import { RecordsPage } from './types.js' */

/**
 * @typedef {object} Explanation
 * @property {string} [stream] is the key of the row's record
 * @property {string} [type] of the row's input
 * @property {string} [cause]
 * @property {string} [absence] says why the cause is unknown
 */

// No stream has a longer key.
const clip = 4096;
const gone = { absence: 'its record was erased or has expired' };

export class Causes {
  #discovery;
  #signal;
  /** @type {Map<string, Explanation>} by the revision of the topic, the position and the sealed text */
  #known = new Map();

  /**
   * @param {Discovery} discovery
   * @param {AbortSignal} signal
   */
  constructor(discovery, signal) {
    this.#discovery = discovery;
    this.#signal = signal;
  }

  /**
   * Returns the items with their explanations, and forgets all others.
   * @template {Item} Row
   * @param {Row[]} items
   * @returns {Promise<(Row & Explanation)[]>}
   */
  async explain(items) {
    const topics = [...new Set(items.map((item) => item.topic))];
    const revisions = await Promise.all(topics.map((topic) => this.#revisionOf(topic)));
    const used = new Set();
    const explained = await Promise.all(items.map(async (item) => {
      const revision = revisions[topics.indexOf(item.topic)];
      if (!item.topic) return { ...item, absence: 'only the service itself shows it' };
      if (!revision) return { ...item, absence: `you may not read ${item.topic}, or it is deleted` };
      const id = `${revision} ${positionOf(item)} ${item.sealed}`;
      const found = this.#known.get(id) ?? await this.#read(item);
      used.add(id);
      if (found !== gone) this.#known.set(id, found); // This node may only be behind.
      return { ...item, ...found, absence: found.absence ?? absenceOf(item) };
    }));
    for (const id of this.#known.keys()) if (!used.has(id)) this.#known.delete(id);
    return explained;
  }

  /** @param {string} topic */
  async #revisionOf(topic) {
    if (!await this.#discovery.mayRead(topic)) return undefined;
    return (await this.#page(topic, { partition: 0, after: 'end', clip: 1 }))?.revision;
  }

  /**
   * @param {Item} item
   * @returns {Promise<Explanation>}
   */
  async #read({ topic, partition, offset, sealed, ofStream }) {
    const page = await this.#page(topic, { partition, offset, clip, unseal: sealed });
    const record = page?.records[0];
    if (record?.offset !== offset || (sealed && !page?.unsealed)) return gone;
    const type = ofStream ? undefined : headerOf(record, /^ce_type$/);
    return { stream: record.key ?? undefined, type, cause: page?.unsealed };
  }

  /**
   * Any writer of the checkpoints can name a position, so the node may reject the request.
   * @param {string} topic
   * @param {import('./api.js').Query} query
   * @returns {Promise<RecordsPage | undefined>}
   */
  async #page(topic, query) {
    try {
      return await get(path`/topics/${topic}/records`, { ...query, limit: 1 }, this.#signal);
    } catch (error) {
      if (error instanceof Problem && [400, 403, 404].includes(error.status)) return undefined;
      throw error;
    }
  }
}

/** @param {Item} item */
function absenceOf({ withheld, isUnlisted }) {
  if (withheld) return 'it may quote personal values, so only the service itself shows it';
  return isUnlisted ? 'no instance reports it' : undefined;
}

/**
 * Says why an input is parked or rejected.
 * @param {Item & Explanation} row
 */
export function reasonOf({ state, cause, absence }) {
  if (state === 'behind') return 'It waits behind another of its key.';
  return cause ?? `The reason is unknown: ${absence ?? gone.absence}.`;
}
