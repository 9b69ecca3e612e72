import { isGeneratorFunction } from 'node:util/types';
import { isRecord, milliseconds, only, withConfigs } from './arguments.js';
import { segment, type Connection } from './connection.js';
import { declareQueue, declareTopic } from './declare.js';
import { decode, encode, expectation, identified, isVersion, type Expected, type NewEvent, type StoredEvent, type WireEvent } from './events.js';
import type { Histories } from './histories.js';
import { sendJob, type SendOptions } from './jobs.js';
import { parse, stringify } from './json.js';
import type { Keeper } from './keeper.js';
import { Stream } from './stream.js';
import { follow, interruptible } from './subscription.js';
import { Worker, type ReceivedMessage, type WorkOptions } from './worker.js';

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

export interface CreateOptions {
  partitions?: number;
  /** Makes a topic for jobs instead of an event store. Its records expire after this many milliseconds, once the queues that hold them back are done with them. */
  retention?: number;
  configs?: Record<string, string>;
}

function queryOf({ query, prefix, after }: Filter): URLSearchParams {
  if (prefix != null && typeof prefix === 'object') throw new TypeError('prefix must be a string');
  return new URLSearchParams({ ...(query && { query: stringify({ items: query }) }), ...(prefix && { prefix }), ...(after && { after }) });
}

/** A topic whose events have data of some type. The client does not check that type. */
export class Topic<Data = unknown> {
  readonly #connection: Connection;
  readonly #histories: Histories;
  readonly #keeper: Keeper;
  readonly #path: string;

  constructor(connection: Connection, histories: Histories, keeper: Keeper, readonly name: string) {
    this.#connection = connection;
    this.#histories = histories;
    this.#keeper = keeper;
    this.#path = `/topics/${segment(name)}`;
  }

  /** Creates the topic, by default as an event store. An existing one stays as it is, and needs no permission to create topics. */
  async create(options: CreateOptions = {}): Promise<void> {
    const { partitions, retention, configs } = only(options, 'partitions', 'retention', 'configs');
    const all = withConfigs(configs, { 'retention.ms': retention === undefined ? undefined : milliseconds('retention', retention, 1000) });
    await declareTopic(this.#connection, this.name, retention === undefined ? { 'eventstore.enable': 'true', ...all } : all, partitions);
  }

  stream(key: string): Stream<Data> {
    return new Stream(this.#connection, this.#histories, this.#path, key);
  }

  /** Stores all events or none, each in the stream of its key. The topic must have one partition. */
  async append(
    events: Iterable<NewEvent<Data>>,
    options: { expected?: Record<string, Expected>; condition?: Condition } = {},
  ): Promise<{ versions: Record<string, number>; cursor: string; duplicate: boolean }> {
    const { expected = {}, condition } = only(options, 'expected', 'condition');
    if (!isRecord(expected)) throw new TypeError('expected must be an object such as { ada: 3 }');
    if (condition) only(condition, 'query', 'after');
    const all = identified(events, this.#connection.source);
    const checks = {
      expected: Object.fromEntries(Object.entries(expected).map(([key, version]) => [key, expectation(version)])),
      condition: condition && { failIfEventsMatch: { items: condition.query }, after: condition.after },
    };
    const write = condition || all.some((event) => isVersion(expected[event.key ?? ''])) ? 'repeatable' : 'once';
    const body = { events: all.map((event) => ({ ...encode(event), partitionkey: event.key })), ...checks };
    const { response, text } = await this.#connection.send({ method: 'POST', path: `${this.#path}/append`, body, write, resend: { events: all } });
    const { versions, cursor } = JSON.parse(text);
    return { versions, cursor, duplicate: response.status === 200 };
  }

  /** Yields the stored events of all streams in at least one batch. The last cursor suits a Condition. */
  async *read(filter: Filter = {}): AsyncGenerator<Batch<Data>> {
    const query = queryOf(only(filter, 'query', 'prefix', 'after'));
    query.set('limit', '1000');
    for await (const { response, text } of this.#connection.pages(`${this.#path}/events`, query)) {
      yield { events: parse<WireEvent[]>(text).map((event) => decode(event)), cursor: response.headers.get('cursor') ?? '' };
    }
  }

  /** Yields stored events and then new ones, each once, until the signal aborts. */
  subscribe(options: Filter & { signal?: AbortSignal } = {}): AsyncGenerator<Batch<Data>> {
    return interruptible(only(options, 'query', 'prefix', 'after', 'signal').signal, (signal) => this.#follow(options, signal));
  }

  async *#follow(filter: Filter, signal: AbortSignal): AsyncGenerator<Batch<Data>> {
    for await (const [cursor, events] of follow(this.#connection, `${this.#path}/events?${queryOf(filter)}`, signal)) {
      yield { events: events.map((event) => decode(event)), cursor };
    }
  }

  /** Writes a job, and returns its id. A Uint8Array is stored as it is, and anything else as JSON. A job that may have been stored is not sent again. */
  send(value: Data, options: SendOptions): Promise<string>;
  /** Writes a job with a random id. */
  send(value: Data, key?: string): Promise<void>;
  async send(value: Data, keyOrOptions?: string | SendOptions): Promise<string | void> {
    if (arguments.length > 2) throw new TypeError('send takes a job and its options: use send(job, { key, delay, headers, id })');
    // An object that converts itself to a string, such as the id of a database's document, is a key.
    const given = (isRecord(keyOrOptions) && (keyOrOptions as { toJSON?: () => unknown }).toJSON?.()) || keyOrOptions;
    if (isRecord(given)) return sendJob(this.#connection, this.#path, value, given as SendOptions);
    await sendJob(this.#connection, this.#path, value, { key: given as string });
  }

  /** Declares a queue on this topic, and calls the handler for its messages until the signal aborts. */
  async work(queue: string, handler: (message: ReceivedMessage<Data>) => unknown, options: WorkOptions = {}): Promise<void> {
    const { signal, concurrency = 16, drainTimeout = 30_000, handlerTimeout = Infinity } = only(options, 'signal', 'concurrency', 'drainTimeout', 'handlerTimeout', 'backoff', 'maxBackoff', 'deadLetters', 'configs');
    if (drainTimeout !== Infinity) milliseconds('drainTimeout', drainTimeout);
    if (handlerTimeout !== Infinity) milliseconds('handlerTimeout', handlerTimeout, 1);
    if (isGeneratorFunction(handler) as boolean) throw new TypeError('a generator cannot be a handler, because calling it runs nothing: use an async function');
    if (typeof handler !== 'function' || !Number.isInteger(concurrency) || concurrency < 1) throw new TypeError('a worker needs a handler, and a concurrency from 1');
    const declare = (stopped: AbortSignal) => declareQueue(this.#connection, queue, this.name, { ...options, signal: stopped });
    await new Worker(this.#connection, this.#keeper, this.name, queue, handler, handlerTimeout).run(declare, concurrency, drainTimeout, signal);
  }
}
