import { backoff, pause, segment, type Connection } from './connection.js';
import { ConflictError, isKind, RejectedError, rejectUnknown } from './errors.js';
import { decode, encode, expectation, identified, isVersion, type Expected, type NewEvent, type StoredEvent, type WireEvent } from './events.js';
import { parse } from './json.js';
import { follow } from './subscription.js';

export interface Appended {
  /** The version of the last event. */
  version: number;
  /** The events were already stored, perhaps by an earlier attempt of the same call. */
  duplicate: boolean;
}

/** The result of a command. If it has no events, the version is that of the stream. */
export type Handled = Appended;

interface Selection {
  /** The first version. Default: the stream's start, or its end when reading backward. */
  from?: number;
  types?: string[];
}

function queryOf({ from, types = [], ...unknown }: Selection): URLSearchParams {
  rejectUnknown(unknown);
  const query = new URLSearchParams(from === undefined ? {} : { from: String(from) });
  for (const type of [types].flat()) query.append('type', type);
  return query;
}

/** The events of one key. */
export class Stream<Data = unknown> {
  readonly #connection: Connection;
  readonly #topic: string;
  readonly #path: string;

  constructor(connection: Connection, topicPath: string, readonly key: string) {
    this.#connection = connection;
    this.#topic = topicPath;
    this.#path = `${topicPath}/streams/${segment(key)}`;
  }

  /** Stores all events, or throws a ConflictError if the stream is at another version. */
  async append(expected: Expected, events: NewEvent<Data>[]): Promise<Appended> {
    if (events.some((event) => event.key && event.key !== this.key && !('offset' in event))) throw new TypeError('an event has another key: use topic.append');
    const headers = { 'expected-version': expectation(expected) };
    const { response, text } = await identified(this.#connection, events, (all) =>
      this.#connection.send({ method: 'POST', path: this.#path, headers, body: all.map(encode), write: isVersion(expected) ? 'repeatable' : 'once' }));
    return { version: JSON.parse(text).lastVersion, duplicate: response.status === 200 && events.length > 0 };
  }

  /** Yields the stream's events, including all that were acknowledged before the call. */
  async *read({ backward, ...options }: Selection & { backward?: boolean } = {}): AsyncGenerator<StoredEvent<Data>> {
    const query = queryOf(options);
    query.set('limit', '1000');
    if (backward) query.set('direction', 'backward');
    try {
      for await (const { text } of this.#connection.pages(this.#path, query)) {
        for (const event of parse<WireEvent[]>(text)) yield decode(event, this.key);
      }
    } catch (error) {
      if (!isKind(error, 'no-stream')) throw error;
    }
  }

  /** Yields stored events and then new ones, each once, until the signal aborts. */
  async *subscribe({ signal, ...options }: Selection & { signal?: AbortSignal } = {}): AsyncGenerator<StoredEvent<Data>> {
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
  async handle(
    id: string,
    decide: (history: StoredEvent<Data>[]) => NewEvent<Data>[] | Promise<NewEvent<Data>[]>,
    { allowTruncated = false } = {},
  ): Promise<Handled> {
    if (typeof id !== 'string' || !id) throw new TypeError('a command needs an id, which stays the same when it is repeated');
    const deadline = performance.now() + this.#connection.timeout;
    for (let conflicts = 0; ; await pause(backoff(conflicts++))) {
      const history: StoredEvent<Data>[] = [];
      for await (const event of this.read()) history.push(event);
      const earlier = history.findLast((event) => event.id.startsWith(id) && /^\/\d+$/.test(event.id.slice(id.length)));
      if (earlier) return { version: earlier.version, duplicate: true };
      if (history[0]?.version && !allowTruncated) {
        throw new RejectedError(410, { type: 'urn:stela:problem:stream-truncated', title: `stream ${this.key} is truncated: pass allowTruncated to decide on the rest` });
      }
      const version = history.at(-1)?.version ?? -1;
      const events = await decide(history);
      if (!Array.isArray(events) || events.some((event) => event.id)) throw new TypeError('decide must return an array of events without ids');
      if (events.length === 0) return { version, duplicate: false };
      try {
        return await this.append(version, events.map((event, i) => ({ ...event, id: `${id}/${i}` })));
      } catch (error) {
        if (!(error instanceof ConflictError) || (conflicts > 0 && performance.now() > deadline)) throw error;
      }
    }
  }
}
