import { randomUUID } from 'node:crypto';
import { isUint8Array } from 'node:util/types';
import { checkRecord } from './arguments.js';

/** The version that a stream must be at. -1 is the same as "none". */
export type Expected = number | 'none' | 'exists' | 'any';

/** A CloudEvent to append. */
export interface NewEvent<Data = unknown> {
  type: string;
  /** A Uint8Array is stored as it is, and anything else as JSON. */
  data?: Data;
  /** With the source, it lets the cluster recognize a repeat. Default: random. */
  id?: string;
  /** Default: that of the client. */
  source?: string;
  tags?: string[];
  /** The event's stream, in an append to a topic. */
  key?: string;
  /** Further attributes, such as subject, time, datacontenttype or extensions. */
  attributes?: Record<string, string | number | boolean>;
}

/** An event that was read. The data of an erased one is undefined. */
export interface StoredEvent<Data = unknown> extends Required<NewEvent<Data>> {
  version: number;
  offset: number;
}

/** An event in the JSON format of CloudEvents. */
export type WireEvent = Record<'specversion' | 'id' | 'type' | 'source' | 'sequence' | 'offset', string> &
  Partial<Record<'data_base64' | 'tags' | 'partitionkey', string>> & { data?: unknown };

export function decode<Data>(wire: WireEvent, key = wire.partitionkey ?? ''): StoredEvent<Data> {
  const { id, type, source, sequence, offset, data, data_base64: binary, tags, ...attributes } = wire;
  return {
    id, type, source, key, attributes, version: Number(sequence), offset: Number(offset), tags: tags ? String(tags).split(',') : [],
    data: (binary === undefined ? data : Buffer.from(binary, 'base64')) as Data,
  };
}

const members = new Set(['type', 'data', 'id', 'source', 'tags', 'key', 'attributes', 'version', 'offset']);

export function encode(event: NewEvent): object {
  const { id, type, source, data, tags, attributes } = event;
  const unknown = Object.keys(event).find((name) => !members.has(name));
  if (unknown) throw new TypeError(`an event has no member "${unknown}": move it into data or attributes`);
  if (typeof data === 'function' || typeof data === 'symbol') throw new TypeError(`an event's data cannot be a ${typeof data}: pass a value`);
  checkRecord('attributes', attributes);
  const misplaced = (['id', 'type', 'source', 'data'] as const).find((name) => attributes?.[name] !== undefined && attributes[name] !== event[name]);
  if (misplaced) throw new TypeError(`"${misplaced}" is a member of the event: move it out of attributes`);
  if (tags != null && !Array.isArray(tags)) throw new TypeError('tags must be an array of strings');
  if (tags?.some((tag) => tag.includes(','))) throw new TypeError('a tag cannot contain a comma');
  const content = isUint8Array(data) ? { data_base64: Buffer.from(data).toString('base64') } : { data };
  return { ...attributes, specversion: '1.0', id, type, source, ...(tags?.length ? { tags: tags.join(',') } : {}), ...content };
}

export function expectation(expected: Expected): string {
  // A version that a program has kept in a database may come back as a string or a bigint.
  return String(expected) === '-1' ? 'none' : String(expected);
}

/** Without a version, the cluster may not recognize a repeat in a busy stream, so such a write is sent once. */
export function isVersion(expected: Expected | undefined): boolean {
  return expected !== undefined && /^(none|\d+)$/.test(expectation(expected));
}

/** Copies events into an array, because an iterator yields them only once. */
export function listed<Data>(events: Iterable<NewEvent<Data>>): NewEvent<Data>[] {
  if (typeof events?.[Symbol.iterator] !== 'function') throw new TypeError('events must be an array or another iterable, such as [{ type, data }]');
  return Array.from(events, (event) => {
    if (typeof event?.type !== 'string') throw new TypeError('an event must be an object with a type, such as { type, data }');
    // A class may have getters for these, which a spread leaves out.
    const { type, data, id, source, tags, key, attributes } = event;
    return { ...event, type, data, id, source, tags, key, attributes };
  });
}

/** Gives events their ids before the first attempt to send them. */
export function identified(events: Iterable<NewEvent>, source: string): NewEvent[] {
  return listed(events).map((event) => ({ ...event, id: event.id ?? randomUUID(), source: event.source ?? source }));
}
