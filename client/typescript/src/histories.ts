// Remembers the streams that commands have read, so that the next command reads only the new events.

import { performance } from 'node:perf_hooks';
import { atMost } from './clock.js';
import type { Connection } from './connection.js';
import { isKind, RejectedError } from './errors.js';
import { decode, type StoredEvent, type WireEvent } from './events.js';
import { History } from './history.js';
import { parse } from './json.js';

export class Histories {
  /** The keys are the streams' paths. The least recently used comes first. */
  readonly #entries = new Map<string, { history: History; bytes: number }>();
  /** The sum over all entries, which is at most maxBytes. */
  #bytes = 0;
  /** For each contended stream, the end of the last command's turn, and when a command last got as far as its decision. */
  readonly #lines = new Map<string, { last: Promise<void>; moved: number }>();

  constructor(private connection: Connection, private maxBytes: number) {}

  /** Returns all events of a stream. It always asks the cluster, which also confirms the remembered ones. */
  async load(path: string, key: string): Promise<History> {
    for (let known = this.#entries.get(path)?.history; ; known = undefined) {
      try {
        const history = await this.#extend(path, key, known);
        if (history) return history;
      } catch (error) {
        if (!known && isKind(error, 'no-stream')) return new History();
        if (!known || !(error instanceof RejectedError)) throw error;
      }
      this.#forget(path);
    }
  }

  /**
   * Runs the commands that have conflicted on a stream one by one, or all but one would conflict again in each round.
   * A command waits as long as the line moves. It reports each decision, because a slow one must not stop the others.
   */
  async inTurn<Result>(path: string, command: (report: (decision: unknown) => void) => Promise<Result>): Promise<Result> {
    const line = this.#lines.get(path) ?? { last: Promise.resolve(), moved: performance.now() };
    const { promise: turn, resolve: endTurn } = Promise.withResolvers<void>();
    let isFirst = false;
    const previous = line.last.then(() => (isFirst = true));
    line.last = turn;
    this.#lines.set(path, line);
    try {
      const patience = () => line.moved + this.connection.timeout - performance.now();
      while (!isFirst && patience() > 0) await atMost(patience(), previous);
      return await command((decision) => {
        line.moved = performance.now();
        let isMade = false;
        void atMost(1000, Promise.allSettled([decision]).then(() => (isMade = true))).then(() => isMade || endTurn());
      });
    } finally {
      endTurn();
      if (line.last === turn) this.#lines.delete(path);
    }
  }

  /** Returns undefined if the stream's origin has changed. */
  async #extend(path: string, key: string, known?: History): Promise<History | undefined> {
    const query = new URLSearchParams({ limit: '1000', ...(known && { from: String(known.version + 1) }) });
    const pages: [StoredEvent[], number][] = [];
    let origin = known?.origin;
    for await (const { response: { headers }, text } of this.connection.pages(path, query)) {
      const tag = /-(.*)/.exec(headers.get('etag') ?? '')?.[1];
      const present = tag ? `${tag} ${headers.get('stream-start') ?? 0}` : '';
      if (present !== (origin ??= present)) return undefined;
      pages.push([parse<WireEvent[]>(text).map((event) => decode(event, key)), Buffer.byteLength(text)]);
    }
    // A page may end within an append, so other commands get all pages at once.
    const history = known ?? new History(origin);
    for (const page of pages) history.extend(...page);
    this.#forget(path);
    const bytes = path.length + history.bytes;
    if (origin && history.version >= 0 && bytes <= this.maxBytes) this.#remember(path, history, bytes);
    return history;
  }

  #remember(path: string, history: History, bytes: number): void {
    this.#entries.set(path, { history, bytes });
    this.#bytes += bytes;
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= this.maxBytes) break;
      this.#forget(oldest);
    }
  }

  #forget(path: string): void {
    this.#bytes -= this.#entries.get(path)?.bytes ?? 0;
    this.#entries.delete(path);
  }
}
