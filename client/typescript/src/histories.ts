// Remembers the streams that commands have read, so that the next command reads only the new events.

import { performance } from 'node:perf_hooks';
import { atMost } from './clock.js';
import type { Connection } from './connection.js';
import { isKind, RejectedError } from './errors.js';
import type { WireEvent } from './events.js';
import { parse } from './json.js';

/** A prefix of a stream. It never changes, so concurrent commands can share it. */
interface Prefix {
  /** The responses stay text, because a program may modify the events that it gets. */
  readonly pages: readonly string[];
  readonly nextVersion: number;
  /** Names the topic, the cluster's history and the stream's start. An erasure, a truncation and a restore change it. */
  readonly origin: string;
  readonly bytes: number;
}

export class Histories {
  /** The keys are the streams' paths. The least recently used comes first. */
  readonly #prefixes = new Map<string, Prefix>();
  /** The sum over all prefixes, which is at most maxBytes. */
  #bytes = 0;
  /** For each contended stream, the end of the last command's turn, and when a command last got as far as its decision. */
  readonly #lines = new Map<string, { last: Promise<void>; moved: number }>();

  constructor(private connection: Connection, private maxBytes: number) {}

  /** Returns all events of a stream. It always asks the cluster, which also confirms the remembered ones. */
  async load(path: string): Promise<WireEvent[]> {
    for (let known = this.#prefixes.get(path); ; known = undefined) {
      try {
        const events = await this.#extend(path, known);
        if (events) return events;
      } catch (error) {
        if (!known && isKind(error, 'no-stream')) return [];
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
    let [isFirst, endTurn] = [false, () => {}];
    const previous = line.last.then(() => (isFirst = true));
    const turn = (line.last = new Promise<void>((resolve) => (endTurn = resolve)));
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
  async #extend(path: string, known?: Prefix): Promise<WireEvent[] | undefined> {
    const query = new URLSearchParams({ limit: '1000', ...(known && { from: String(known.nextVersion) }) });
    const pages = [...(known?.pages ?? [])];
    let origin = known?.origin;
    let bytes = known?.bytes ?? path.length;
    for await (const { response: { headers }, text } of this.connection.pages(path, query)) {
      const tag = /-(.*)/.exec(headers.get('etag') ?? '')?.[1];
      const present = tag ? `${tag} ${headers.get('stream-start') ?? 0}` : '';
      if (present !== (origin ??= present)) return undefined;
      if (text.trim() === '[]') continue;
      pages.push(text);
      bytes += Buffer.byteLength(text);
    }
    const events = pages.flatMap((page) => parse<WireEvent[]>(page));
    const last = events.at(-1);
    this.#forget(path);
    if (origin && last && bytes <= this.maxBytes) this.#remember(path, { pages, origin, bytes, nextVersion: Number(last.sequence) + 1 });
    return events;
  }

  #remember(path: string, prefix: Prefix): void {
    this.#prefixes.set(path, prefix);
    this.#bytes += prefix.bytes;
    for (const oldest of this.#prefixes.keys()) {
      if (this.#bytes <= this.maxBytes) break;
      this.#forget(oldest);
    }
  }

  #forget(path: string): void {
    this.#bytes -= this.#prefixes.get(path)?.bytes ?? 0;
    this.#prefixes.delete(path);
  }
}
