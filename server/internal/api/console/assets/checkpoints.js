// Follows the topic in which the instances of one service record their status and their progress.

import { get, path } from './api.js';
import { arrayOf, numberOf, objectOf, parseObject, textOf } from './untrusted.js';

/** @import { Query } from './api.js' */
/** @import { RecordsPage, StoredRecord } from './types.js' */

/** @typedef {ReturnType<typeof instanceOf>} Instance */
/** @typedef {ReturnType<typeof checkpointOf>} Checkpoint */
/** @typedef {ReturnType<typeof itemOf>} Item */

// An instance writes its status every 10 seconds, so it is gone after this silence.
export const maxSilence = 30_000;
const statusHeader = 'stela-instance';
const limit = 500;
// A longer text is no cause that an instance has sealed, and might not fit into a URL.
const maxSealed = 1000;

export class CheckpointTopic {
  #signal;
  #needsCheckpoints;
  /** @type {Map<string, { record: StoredRecord, entry: Record<string, unknown> }>} The newest record of each key. */
  #entries = new Map();
  /** @type {RecordsPage | undefined} */
  #last;

  /**
   * @param {string} name
   * @param {AbortSignal} signal
   * @param {(service: string) => boolean} needsCheckpoints says whether to read the earlier checkpoints too. Each lists
   *   the parked inputs, so they can have megabytes.
   */
  constructor(name, signal, needsCheckpoints) {
    this.name = name;
    this.#signal = signal;
    this.#needsCheckpoints = needsCheckpoints;
  }

  async update() {
    const before = this.#last;
    this.#last = undefined; // After an error, the cursor may be of no use.
    const page = before && await this.#read({ after: before.next, limit });
    this.#last = page?.remaining === 0 && page.revision === before?.revision ? page : await this.#load();
    const lacking = this.instances.filter((i) => !i.listing && Number.isSafeInteger(i.listingOffset) && i.listingOffset >= 0);
    await Promise.all(lacking.map((i) => this.#read({ offset: i.listingOffset, limit: 1 })));
  }

  /** Reads only the newest records of each kind, because a busy service writes several a second. */
  async #load() {
    this.#entries.clear();
    const end = await this.#read({ after: 'end', limit: 1 });
    const { records: [newest] } = await this.#read({ direction: 'backward', header: statusHeader, limit: 1 });
    if (newest?.time) await this.#read({ time: new Date(Date.parse(newest.time) - maxSilence).toISOString(), header: statusHeader, limit });
    else await this.#read({ direction: 'backward', field: 'release', limit: 1 });
    const service = (this.instances[0] ?? this.declaration)?.service ?? '';
    if (this.#needsCheckpoints(service)) await this.#read({ direction: 'backward', text: 'checkpoint/', limit });
    return end;
  }

  /** @param {Query} query */
  async #read(query) {
    /** @type {RecordsPage} */
    const page = await get(path`/topics/${this.name}/records`, query, this.#signal);
    for (const record of page.records) {
      const key = record.key ?? '';
      if (record.offset > (this.#entries.get(key)?.record.offset ?? -1)) this.#entries.set(key, { record, entry: parseObject(record.value) });
    }
    return page;
  }

  /**
   * Returns one member of the entries that have it, the newest first.
   * @param {string} member
   */
  #all(member) {
    const found = [...this.#entries.values()].filter(({ entry }) => entry[member]).sort((a, b) => b.record.offset - a.record.offset);
    return found.map(({ record, entry }) => ({ at: Date.parse(record.time ?? '') || 0, entry, value: objectOf(entry[member]) }));
  }

  /** The last status of each instance, the newest first. */
  get instances() {
    return this.#all('instance').map(({ at, value }) => {
      const found = this.#entries.get(`listing/${textOf(value.id)}`);
      const isCurrent = typeof value.listing === 'number' && found?.entry.listing && found.record.offset >= value.listing;
      return instanceOf(at, value, isCurrent ? listingOf(objectOf(found.entry.listing)) : undefined);
    });
  }

  get checkpoints() {
    return [...this.#all('checkpoint'), ...this.#all('added')].map(({ entry, value }) => checkpointOf(entry, value));
  }

  /** What the service declares. Instances of version 0.7 write no status, and so this comes from their release. */
  get declaration() {
    const [release] = this.#all('release');
    if (!release) return undefined;
    const [service, topic] = [textOf(release.value.name), textOf(release.value.topic)];
    const reads = Map.groupBy(arrayOf(release.value.reads).map(objectOf), (read) => textOf(read.topic));
    return { service, topic, group: topic && `${service}.${topic}`, reads: new Map([...reads].map(([name, all]) => [name, all.map((read) => textOf(read.type))])) };
  }
}

/**
 * @param {number} at
 * @param {Record<string, unknown>} status
 * @param {ReturnType<typeof listingOf> | undefined} listing is undefined for an instance of version 0.8
 */
function instanceOf(at, status, listing) {
  return {
    at, id: textOf(status.id), service: textOf(status.service), host: textOf(status.host), address: textOf(status.address),
    build: textOf(status.build).slice(0, 8), startedAt: textOf(status.startedAt), state: textOf(status.state),
    topic: textOf(status.topic), group: textOf(status.group), divided: status.divided === true,
    reads: listsOf(status.reads, textOf), partitions: arrayOf(status.partitions).map(numberOf),
    lag: numberOf(status.lag), offsets: listsOf(status.offsets, numberOf),
    lagMs: typeof status.lagMs === 'number' ? status.lagMs : undefined, lagging: status.lagging === true,
    listing, listingOffset: typeof status.listing === 'number' ? status.listing : -1,
    source: textOf(status.source), keptSince: timeOf(status.keptSince), reached: listsOf(status.reached, numberOf),
    parked: positionsOf(status.parked), parkedEvents: numberOf(status.parkedEvents), parkedInputs: numberOf(status.parkedInputs),
    pendingCalls: numberOf(status.pendingCalls), failingCalls: numberOf(status.failingCalls),
    failingTimers: numberOf(status.failingTimers), timerDue: Date.parse(textOf(status.timerDueAt)) || Infinity,
    waitsForDatabase: status.waitsForDatabase === true, viewsFrozen: status.viewsFrozen === true,
    cannotTakeOver: status.cannotTakeOver === true, isComponent: status.component === true,
  };
}

/** @param {Record<string, unknown>} listing */
function listingOf(listing) {
  const itemsOf = (/** @type {unknown} */ list) => arrayOf(list).map(objectOf).map(itemOf);
  return {
    calls: itemsOf(listing.calls), timers: itemsOf(listing.timers), moreTimers: listing.moreTimers === true,
    parked: itemsOf(listing.parked), rejected: itemsOf(listing.rejected),
    rejectedCount: numberOf(listing.rejectedCount), rejectedUntil: timeOf(listing.rejectedUntil),
  };
}

/**
 * An item is a call, a timer or an input. Its position is that of the input, or of a record of its stream.
 * @param {Record<string, unknown>} item
 */
function itemOf(item) {
  return {
    topic: textOf(item.topic), partition: numberOf(item.partition), offset: numberOf(item.offset),
    ofStream: item.ofStream === true, name: textOf(item.name), key: textOf(item.key), state: textOf(item.state),
    at: timeOf(item.at), sealed: textOf(item.cause).slice(0, maxSealed),
    withheld: item.withheld === true, isUnlisted: false,
  };
}

/**
 * Returns an item of which only the position is known.
 * @param {{ topic: string, partition: number, offset: number }} position
 */
export function unlisted(position) {
  return { ...itemOf(position), isUnlisted: true };
}

/** @param {unknown} value */
function timeOf(value) {
  return Date.parse(textOf(value)) || 0;
}

/**
 * A checkpoint says that a partition of the entity has decided on all inputs below its offsets, except the parked
 * ones. One that names a reaction replaces the partition's general checkpoint for that reaction.
 * @param {Record<string, unknown>} entry
 * @param {Record<string, unknown>} value
 */
function checkpointOf(entry, value) {
  return { topic: textOf(value.topic), type: textOf(value.type), offsets: listsOf(entry.reached ?? value.offsets, numberOf), parked: positionsOf(value.parked) };
}

/**
 * @template Item
 * @param {unknown} value
 * @param {(item: unknown) => Item} itemOf
 */
function listsOf(value, itemOf) {
  return new Map(Object.entries(objectOf(value)).map(([name, list]) => [name, arrayOf(list).map(itemOf)]));
}

/** @param {{ topic: string, partition: number, offset: number }} record */
export function positionOf({ topic, partition, offset }) {
  return `${topic} ${partition} ${offset}`;
}

/** @param {unknown} value */
function positionsOf(value) {
  return arrayOf(value).map(objectOf).map((p) => ({ topic: textOf(p.topic), partition: numberOf(p.partition), offset: numberOf(p.offset) }));
}
