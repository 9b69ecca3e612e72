import { segment, type Connection } from './connection.js';
import { isKind, rejectUnknown } from './errors.js';
import { decode, encode, expectation, identified, isVersion, type Expected, type NewEvent, type StoredEvent, type WireEvent } from './events.js';
import { parse, stringify } from './json.js';
import { Stream } from './stream.js';
import { follow } from './subscription.js';
import { Worker, type Handler, type WorkOptions } from './worker.js';

/** Selects the events that match any item: they have one of its types and all of its tags. */
export type Query = { types?: string[]; tags?: string[] }[];

/** Rejects an append if an event matches the query. With the cursor of a read, only later events count. */
export interface Condition {
  query: Query;
  after?: string;
}

export interface Filter {
  query?: Query;
  /** What the keys of the streams start with. */
  prefix?: string;
  /** A cursor, or "end". Default: the topic's start. */
  after?: string;
}

/** Events, and the position after them. */
export interface Batch<Data = unknown> {
  events: StoredEvent<Data>[];
  cursor: string;
}

function queryOf({ query, prefix, after, ...unknown }: Filter): URLSearchParams {
  rejectUnknown(unknown);
  return new URLSearchParams({ ...(query && { query: stringify({ items: query }) }), ...(prefix && { prefix }), ...(after && { after }) });
}

/** A topic whose events have data of some type. The client does not check that type. */
export class Topic<Data = unknown> {
  readonly #connection: Connection;
  readonly #path: string;

  constructor(connection: Connection, readonly name: string) {
    this.#connection = connection;
    this.#path = `/topics/${segment(name)}`;
  }

  /** Creates the topic, by default as an event store. An existing one stays as it is. */
  async create({ configs, ...rest }: { partitions?: number; configs?: Record<string, string> } = {}): Promise<void> {
    try {
      await this.#connection.send({ method: 'POST', path: '/topics', body: { name: this.name, ...rest, configs: { 'eventstore.enable': 'true', ...configs } } });
    } catch (error) {
      if (!isKind(error, 'topic-exists')) throw error;
    }
  }

  stream(key: string): Stream<Data> {
    return new Stream(this.#connection, this.#path, key);
  }

  /** Stores all events or none, each in the stream of its key. The topic must have one partition. */
  async append(
    events: NewEvent<Data>[],
    { expected = {}, condition, ...unknown }: { expected?: Record<string, Expected>; condition?: Condition } = {},
  ): Promise<{ versions: Record<string, number>; cursor: string; duplicate: boolean }> {
    rejectUnknown(unknown);
    if (Object.prototype.toString.call(expected) !== '[object Object]') throw new TypeError('expected must be an object such as { ada: 3 }');
    const checks = {
      expected: Object.fromEntries(Object.entries(expected).map(([key, version]) => [key, expectation(version)])),
      condition: condition && { failIfEventsMatch: { items: condition.query }, after: condition.after },
    };
    const write = condition || events.some((event) => isVersion(expected[event.key ?? ''])) ? 'repeatable' : 'once';
    const { response, text } = await identified(this.#connection, events, (all) => {
      const body = { events: all.map((event) => ({ ...encode(event), partitionkey: event.key })), ...checks };
      return this.#connection.send({ method: 'POST', path: `${this.#path}/append`, body, write });
    });
    const { versions, cursor } = JSON.parse(text);
    return { versions, cursor, duplicate: response.status === 200 };
  }

  /** Yields the stored events of all streams in at least one batch. The last cursor suits a Condition. */
  async *read(filter: Filter = {}): AsyncGenerator<Batch<Data>> {
    const query = queryOf(filter);
    query.set('limit', '1000');
    for await (const { response, text } of this.#connection.pages(`${this.#path}/events`, query)) {
      yield { events: parse<WireEvent[]>(text).map((event) => decode(event)), cursor: response.headers.get('cursor') ?? '' };
    }
  }

  /** Yields stored events and then new ones, each once, until the signal aborts. */
  async *subscribe({ signal, ...filter }: Filter & { signal?: AbortSignal } = {}): AsyncGenerator<Batch<Data>> {
    for await (const [cursor, events] of follow(this.#connection, `${this.#path}/events?${queryOf(filter)}`, signal)) {
      yield { events: events.map((event) => decode(event)), cursor };
    }
  }

  /** Writes one record, such as a job: a Uint8Array as it is, and anything else as JSON. It has no id, so it is sent once. */
  async send(value: Data, key?: string): Promise<void> {
    const body = { key, valueBase64: Buffer.from(value instanceof Uint8Array ? value : stringify(value)).toString('base64') };
    await this.#connection.send({ method: 'POST', path: `${this.#path}/records`, headers: { 'content-type': 'application/jsonl' }, body, write: 'once' });
  }

  /** Declares a queue on this topic, and calls the handler for its messages until the signal aborts. */
  async work(queue: string, handler: Handler<Data>, options: WorkOptions = {}): Promise<void> {
    const { signal, concurrency = 16, drainTimeout = 30_000, configs, ...unknown } = options;
    rejectUnknown(unknown);
    if (typeof handler !== 'function' || !Number.isInteger(concurrency) || concurrency < 1) throw new TypeError('a worker needs a handler, and a concurrency from 1');
    try {
      const { text } = await this.#connection.send({ method: 'PUT', path: `/queues/${segment(queue)}`, body: { topics: [this.name], configs }, signal });
      for (const warning of JSON.parse(text).warnings ?? []) this.#connection.warn(`stela: ${warning}`);
    } catch (error) {
      if (!signal?.aborted) throw error;
    }
    await new Worker(this.#connection, `${this.#path}/queues/${segment(queue)}`, handler, signal).run(concurrency, drainTimeout);
  }
}
