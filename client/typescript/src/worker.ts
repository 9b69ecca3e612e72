import { pause, type Connection } from './connection.js';
import { isKind, RejectedError, UnavailableError } from './errors.js';
import { parse } from './json.js';

/** A handler throws it to give up a message at once, without further attempts. */
export class Reject extends Error {}

export interface Message<Data = unknown> {
  key?: Buffer;
  value?: Buffer;
  headers: Record<string, Buffer | undefined>;
  partition: number;
  offset: number;
  /** The number of this attempt, from 1. */
  deliveries: number;
  transaction?: 'committed' | 'open' | 'aborted';
  /** Aborts when the lock is lost, or a shutdown has run out of time. The message is then delivered again. */
  signal: AbortSignal;
  json(): Data;
}

/** Accepts a message by returning, and has it delivered again by throwing. It may get a message twice. */
export type Handler<Data = unknown> = (message: Message<Data>) => unknown;

export interface WorkOptions {
  /** Stops the worker, which first finishes its messages. */
  signal?: AbortSignal;
  /** How many handlers run at once. Default: 16. */
  concurrency?: number;
  /** After how many milliseconds of a shutdown the messages' signals abort. Default: 30,000. */
  drainTimeout?: number;
  /** The queue's configs, such as share.delivery.count.limit. */
  configs?: Record<string, string>;
}

type Encoded = Partial<Record<'name' | 'key' | 'keyBase64' | 'value' | 'valueBase64', string | null>>;
type Delivery = Encoded & Pick<Message, 'partition' | 'offset' | 'deliveries' | 'transaction'> & { headers: Encoded[]; receipt: string; alone?: boolean; spare?: boolean };
type Outcome = 'accept' | 'release' | 'reject' | 'return';

interface Job {
  delivery: Delivery;
  started: number;
  abort: AbortController;
  abandon?: (reason: Error) => void;
}

function bytes(text?: string | null, base64?: string | null): Buffer | undefined {
  if (typeof base64 === 'string') return Buffer.from(base64, 'base64');
  return typeof text === 'string' ? Buffer.from(text) : undefined;
}

function messageOf<Data>({ delivery, abort: { signal } }: Job): Message<Data> {
  const { partition, offset, deliveries, transaction } = delivery;
  const value = bytes(delivery.value, delivery.valueBase64);
  const headers = Object.fromEntries(delivery.headers.map((header) => [header.name, bytes(header.value, header.valueBase64)]));
  return { key: bytes(delivery.key, delivery.keyBase64), value, headers, partition, offset, deliveries, transaction, signal, json: () => parse(String(value ?? null)) };
}

export class Worker<Data> {
  readonly #jobs = new Set<Job>();
  readonly #shutdown = new Error('the worker is shutting down');
  #wake = () => {};
  #lock = 0;
  /** When a message that needs an idle worker was first and last handed back. */
  #returned = { first: 0, last: -Infinity };

  constructor(private connection: Connection, private path: string, private handler: Handler<Data>, private signal?: AbortSignal) {}

  async run(concurrency: number, drainTimeout: number): Promise<void> {
    try {
      while (!this.signal?.aborted) {
        if (await this.#awaitAtMost(concurrency - 1, 250)) await this.#receive(Math.min(1000, concurrency - this.#jobs.size));
      }
    } finally {
      await this.#awaitAtMost(0, drainTimeout);
      for (const job of this.#jobs) job.abort.abort(this.#shutdown);
      await this.#awaitAtMost(0, 1000);
      for (const job of this.#jobs) job.abandon?.(this.#shutdown);
      await this.#awaitAtMost(0, Infinity);
    }
  }

  async #awaitAtMost(jobs: number, limit: number): Promise<boolean> {
    for (const deadline = performance.now() + limit; this.#jobs.size > jobs && performance.now() < deadline; ) {
      const woken = new AbortController();
      this.#wake = () => woken.abort();
      await pause(Math.min(60_000, deadline - performance.now()), woken.signal);
    }
    return this.#jobs.size <= jobs;
  }

  async #receive(limit: number): Promise<void> {
    const busy = this.#jobs.size > 0;
    let received: { messages: Delivery[]; lockMs: number };
    try {
      // A shutdown lets this short wait end, or the messages in its response would stay locked.
      const request = { method: 'POST', path: `${this.path}/receive?limit=${limit}&wait=1`, headers: { 'worker-busy': String(busy) }, signal: this.signal, timeout: 30_000 };
      received = JSON.parse((await this.connection.send(request)).text);
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      this.connection.warn(`stela: a worker is waiting: ${error.message}`);
      return pause(1000, this.signal);
    }
    this.#lock = received.lockMs;
    for (const delivery of received.messages) {
      if (delivery.alone) await this.#startAlone(delivery, busy);
      else void this.#process(delivery);
    }
  }

  /** Keeps the last attempt of a message that may crash the process apart from others, unless the queue has a spare one. */
  async #startAlone(delivery: Delivery, busy: boolean): Promise<void> {
    const [jobs, now] = [[...this.#jobs], performance.now()];
    if (!busy) {
      this.#returned.last = -Infinity;
      void this.#process(delivery);
      while (!(await this.#awaitAtMost(0, 1000)) && !this.signal?.aborted) {
        if (delivery.spare && (await this.#acknowledge({ renew: [delivery.receipt] }).then(() => true, () => false))) return;
      }
    } else if (delivery.spare && !jobs.some((job) => job.delivery.alone)) {
      void this.#process(delivery);
    } else {
      // The patience grows, or steady work would starve the message.
      this.#returned = { first: now - this.#returned.last > 3_600_000 ? now : this.#returned.first, last: now };
      const patience = 1000 + (now - this.#returned.first) / 4;
      const hasLongJob = jobs.some((job) => now - job.started > patience);
      await this.#settle(delivery.receipt, 'return', hasLongJob ? { retryAfter: { [delivery.receipt]: 2 } } : {});
      while (!hasLongJob && !this.signal?.aborted && performance.now() < now + patience && !(await this.#awaitAtMost(0, 250)));
    }
  }

  async #process(delivery: Delivery): Promise<void> {
    const job: Job = { delivery, started: performance.now(), abort: new AbortController() };
    const settled = new AbortController();
    this.#jobs.add(job);
    void this.#renew(job, settled.signal);
    try {
      await new Promise((resolve, reject) => {
        job.abandon = reject;
        Promise.resolve(this.handler(messageOf(job))).then(resolve, reject);
      });
      job.abort.signal.throwIfAborted(); // The handler may have returned early.
      await this.#settle(delivery.receipt, 'accept');
    } catch (error) {
      if (job.abort.signal.reason === this.#shutdown) return await this.#settle(delivery.receipt, 'return');
      this.connection.warn(`stela: message ${delivery.partition}/${delivery.offset} failed: ${String(error)}`);
      await this.#settle(delivery.receipt, error instanceof Reject ? 'reject' : 'release', { errors: { [delivery.receipt]: String(error).slice(0, 1000) } });
    } finally {
      settled.abort();
      this.#jobs.delete(job);
      this.#wake();
    }
  }

  async #renew(job: Job, settled: AbortSignal): Promise<void> {
    for (let ends = job.started + this.#lock; performance.now() < ends; ) {
      await pause(Math.min(this.#lock / 3, ends - performance.now()), settled);
      if (settled.aborted) return;
      const sent = performance.now();
      try {
        await this.#acknowledge({ renew: [job.delivery.receipt] }, Math.max(100, ends - sent), settled);
        ends = sent + this.#lock;
      } catch (error) {
        if (isKind(error, 'stale-receipt')) break;
      }
    }
    if (!settled.aborted) job.abort.abort(new Error("the message's lock has ended"));
  }

  async #settle(receipt: string, outcome: Outcome, details: object = {}): Promise<void> {
    try {
      await this.#acknowledge({ [outcome]: [receipt], ...details }).catch((error) => {
        if (!(error instanceof RejectedError && [400, 501].includes(error.status))) throw error;
        return this.#acknowledge({ [outcome === 'return' ? 'release' : outcome]: [receipt] }); // An earlier release takes nothing else.
      });
    } catch (error) {
      this.connection.warn(`stela: a message may be delivered again: ${error}`);
    }
  }

  async #acknowledge(body: object, timeout?: number, signal?: AbortSignal): Promise<void> {
    this.#lock = JSON.parse((await this.connection.send({ method: 'POST', path: `${this.path}/acknowledge`, body, timeout, signal })).text).lockMs;
  }
}
