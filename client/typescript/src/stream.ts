import { performance } from 'node:perf_hooks';
import { only } from './arguments.js';
import { backoff, pause } from './clock.js';
import { segment, type Connection } from './connection.js';
import { ConflictError, isKind, RejectedError } from './errors.js';
import { decode, encode, expectation, identified, isVersion, listed, type Expected, type NewEvent, type StoredEvent, type WireEvent } from './events.js';
import type { Histories } from './histories.js';
import { parse } from './json.js';
import { follow, interruptible } from './subscription.js';

export interface Appended {
  /** The version of the last event. */
  version: number;
  /** The events were already stored, perhaps by an earlier attempt of the same call. */
  duplicate: boolean;
}

/** The result of a command. If it has no events, the version is that of the stream. */
export type Handled = Appended;

interface Selection {
  /** The first version, or "end". Default: the stream's start, or its end when reading backward. */
  from?: number | 'end';
  types?: string[];
}

type Decide<Data> = (history: StoredEvent<Data>[]) => Iterable<NewEvent<Data>> | Promise<Iterable<NewEvent<Data>>>;

function queryOf({ from, types = [] }: Selection): URLSearchParams {
  const query = new URLSearchParams(from === undefined ? {} : { from: String(from) });
  for (const type of typeof types === 'string' ? [types] : types) query.append('type', type);
  return query;
}

/** The events of one key. */
export class Stream<Data = unknown> {
  readonly #connection: Connection;
  readonly #histories: Histories;
  readonly #topic: string;
  readonly #path: string;

  constructor(connection: Connection, histories: Histories, topicPath: string, readonly key: string) {
    this.#connection = connection;
    this.#histories = histories;
    this.#topic = topicPath;
    this.#path = `${topicPath}/streams/${segment(key)}`;
  }

  /** Stores all events, or throws a ConflictError if the stream is at another version. */
  async append(expected: Expected, events: Iterable<NewEvent<Data>>): Promise<Appended> {
    if (arguments.length > 2 || !['string', 'number', 'bigint'].includes(typeof expected)) throw new TypeError("append takes a version and the events: use, for example, append('none', [event])");
    const all = identified(events, this.#connection.source);
    if (all.some((event) => event.key && event.key !== this.key && !('offset' in event))) throw new TypeError('an event has another key: use topic.append');
    const { response, text } = await this.#connection.send({
      method: 'POST', path: this.#path, headers: { 'expected-version': expectation(expected) }, body: all.map(encode),
      write: isVersion(expected) ? 'repeatable' : 'once', resend: { events: all },
    });
    return { version: JSON.parse(text).lastVersion, duplicate: response.status === 200 && all.length > 0 };
  }

  /** Yields the stream's events, including all that were acknowledged before the call. */
  async *read(options: Selection & { backward?: boolean } = {}): AsyncGenerator<StoredEvent<Data>> {
    const query = queryOf(only(options, 'from', 'types', 'backward'));
    query.set('limit', '1000');
    if (options.backward) query.set('direction', 'backward');
    try {
      for await (const { text } of this.#connection.pages(this.#path, query)) {
        for (const event of parse<WireEvent[]>(text)) yield decode(event, this.key);
      }
    } catch (error) {
      if (!isKind(error, 'no-stream')) throw error;
    }
  }

  /** Yields stored events and then new ones, each once, until the signal aborts. */
  subscribe(options: Selection & { signal?: AbortSignal } = {}): AsyncGenerator<StoredEvent<Data>> {
    return interruptible(only(options, 'from', 'types', 'signal').signal, (signal) => this.#follow(options, signal));
  }

  async *#follow(options: Selection, signal: AbortSignal): AsyncGenerator<StoredEvent<Data>> {
    // Unlike a version, a cursor is rejected once the topic has been recreated.
    let cursor = 'end';
    const check = async () => {
      const { response } = await this.#connection.send({ path: `${this.#topic}/events?limit=1&after=${cursor}`, signal });
      if (cursor === 'end') cursor = response.headers.get('cursor') ?? cursor;
    };
    for await (const [, events] of follow(this.#connection, `${this.#path}?${queryOf(options)}`, signal, check)) {
      for (const event of events) yield decode(event, this.key);
    }
  }

  /**
   * Loads the stream, and appends what decide returns. After a conflict it decides again. The events get the ids
   * `id/0`, `id/1` and so on, so a command takes effect once in a stream, whoever repeats it.
   * A truncated stream has forgotten its earlier commands, and needs allowTruncated.
   */
  async handle(id: string, decide: Decide<Data>, options: { allowTruncated?: boolean } = {}): Promise<Handled> {
    const { allowTruncated = false } = only(options, 'allowTruncated');
    if (typeof id !== 'string' || !id) throw new TypeError('a command needs an id, which stays the same when it is repeated');
    const first = await this.#attempt(id, decide, allowTruncated);
    if (!(first instanceof ConflictError)) return first;
    return this.#histories.inTurn(this.#path, async (report) => {
      const decideAndReport: Decide<Data> = (history) => {
        const decision = (async () => decide(history))();
        report(decision);
        return decision;
      };
      const deadline = performance.now() + this.#connection.timeout;
      for (let conflicts = 0; ; await pause(backoff(conflicts++))) {
        const result = await this.#attempt(id, decideAndReport, allowTruncated);
        if (!(result instanceof ConflictError)) return result;
        if (performance.now() > deadline) throw result;
      }
    });
  }

  /** Returns the conflict of its own append, to tell it from one that decide throws. */
  async #attempt(id: string, decide: Decide<Data>, allowTruncated: boolean): Promise<Handled | ConflictError> {
    const history = await this.#histories.load(this.#path, this.key);
    const earlier = history.versionOf(id);
    if (earlier !== undefined) return { version: earlier, duplicate: true };
    if (history.start > 0 && !allowTruncated) {
      throw new RejectedError(410, { type: 'urn:stela:problem:stream-truncated', title: `stream ${this.key} is truncated: pass allowTruncated to decide on the rest` });
    }
    const { version } = history; // Other commands may extend the history during the decision.
    const events = listed(await decide(history.view()));
    if (events.some((event) => event.id)) throw new TypeError('decide must return events without ids');
    if (events.length === 0) return { version, duplicate: false };
    try {
      return await this.append(version, events.map((event, i) => ({ ...event, id: `${id}/${i}` })));
    } catch (error) {
      if (error instanceof ConflictError) return error;
      throw error;
    }
  }
}
