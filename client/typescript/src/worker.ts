import { performance } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { after, atMost, over, pause } from './clock.js';
import { segment, type Connection } from './connection.js';
import { isKind, UnavailableError } from './errors.js';
import { describe, members } from './failures.js';
import { parse } from './json.js';
import type { Keeper } from './keeper.js';
import { Outcomes } from './outcomes.js';

/** A handler throws it to give up a message at once, without further attempts. */
export class Reject extends Error {}

export interface Message<Data = unknown> {
  /** The id with which the job was sent, or else TOPIC/PARTITION/OFFSET. It is the same in every delivery. */
  id?: string;
  key?: Buffer;
  value?: Buffer;
  headers: Record<string, Buffer | undefined>;
  partition: number;
  offset: number;
  /** The number of this attempt, from 1. */
  deliveries: number;
  transaction?: 'committed' | 'open' | 'aborted';
  /** Aborts when the lock is lost, or the handler or a shutdown runs out of time. If the handler uses it, the message is then delivered again. */
  signal: AbortSignal;
  json(): Data;
}

/** A message from a queue. Unlike one that a program's test has made up, it always has an id. */
export type ReceivedMessage<Data = unknown> = Message<Data> & { id: string };

/** Accepts a message by returning, and has it delivered again by throwing. It may get a message twice. */
export type Handler<Data = unknown> = (message: Message<Data>) => unknown;

export interface WorkOptions {
  /** Stops the worker, which first finishes its messages. */
  signal?: AbortSignal;
  /** How many handlers run at once. Default: 16. */
  concurrency?: number;
  /** After how many milliseconds of a shutdown the messages' signals abort. Default: 30,000. */
  drainTimeout?: number;
  /** After how many milliseconds a message's signal aborts and its attempt fails. By default there is no limit. */
  handlerTimeout?: number;
  /** How many milliseconds a job waits after its first failure. The wait doubles with each further one. A new queue has 1,000. */
  backoff?: number;
  /** The longest such wait. A new queue has 300,000. */
  maxBackoff?: number;
  /** The topic that keeps the jobs that were given up, or false to drop them. A new queue has dlq.QUEUE. */
  deadLetters?: string | false;
  /** The queue's configs, such as share.delivery.count.limit. */
  configs?: Record<string, string>;
}

type Encoded = Partial<Record<'name' | 'key' | 'keyBase64' | 'value' | 'valueBase64', string | null>>;
type Delivery = Encoded & Pick<Message, 'partition' | 'offset' | 'deliveries' | 'transaction'> & { headers: Encoded[]; receipt: string; alone?: boolean; spare?: boolean };

interface Job {
  delivery: Delivery;
  started: number;
  abort: AbortController;
  abandon?: (reason: Error) => void;
  /** Cancels the timers that watch the handler. */
  unwatch?: () => void;
  /** The handler has read the message's signal, so it may return before its work is done. */
  isWatching?: boolean;
  /** It is set once the handler has run for longer than its limit. */
  timeout?: Error;
}

function bytes(text?: string | null, base64?: string | null): Buffer | undefined {
  if (typeof base64 === 'string') return Buffer.from(base64, 'base64');
  return typeof text === 'string' ? Buffer.from(text) : undefined;
}

function messageOf<Data>(job: Job, topic: string): ReceivedMessage<Data> {
  const { delivery } = job;
  const { partition, offset, deliveries, transaction } = delivery;
  const value = bytes(delivery.value, delivery.valueBase64);
  const headers = Object.fromEntries(delivery.headers.map((header) => [header.name, bytes(header.value, header.valueBase64)]));
  let { signal } = job.abort;
  return {
    id: headers.ce_id?.toString() || `${topic}/${partition}/${offset}`,
    key: bytes(delivery.key, delivery.keyBase64), value, headers, partition, offset, deliveries, transaction,
    json: () => parse(String(value ?? null)),
    get signal() {
      job.isWatching = true;
      return signal;
    },
    set signal(replacement) {
      signal = replacement;
    },
  };
}

/** A handler that keeps the event loop for this many milliseconds counts as blocking. */
const blocking = 50;
/** This many milliseconds after its signal has aborted, a handler is abandoned. */
const grace = 1000;

export class Worker<Data> {
  readonly #jobs = new Set<Job>();
  readonly #shutdown = new Error('the worker is shutting down');
  readonly #stop = new AbortController();
  readonly #stopped = this.#stop.signal;
  readonly #path: string;
  readonly #outcomes = new Outcomes((body) => this.#acknowledge(body), (message) => this.connection.warn(message));
  /** Resolves when the next handler may start. */
  #starts = Promise.resolve();
  #isClosing = false;
  #hasWarnedOfDelay = false;
  #wake = () => {};
  #lock = 0;
  /** When a message that needs an idle worker was first and last handed back. */
  #returned = { first: 0, last: -Infinity };

  constructor(private connection: Connection, private keeper: Keeper, private topic: string, private queue: string, private handler: (message: ReceivedMessage<Data>) => unknown, private timeLimit: number) {
    this.#path = `/topics/${segment(topic)}/queues/${segment(queue)}`;
  }

  /** Declares the queue, and works until the signal aborts or the client closes. */
  async run(declare: (stopped: AbortSignal) => Promise<void>, concurrency: number, drainTimeout: number, signal?: AbortSignal): Promise<void> {
    const stop = () => this.#stop.abort();
    if (signal?.aborted) stop();
    const done = this.keeper.during(async () => {
      await declare(this.#stopped).catch((error) => {
        if (!this.#stopped.aborted) throw error;
      });
      await this.#work(concurrency, drainTimeout);
    });
    const close = () => {
      this.#isClosing = true;
      stop();
      return done;
    };
    signal?.addEventListener('abort', stop);
    this.connection.beforeClose.add(close);
    try {
      await done;
    } finally {
      signal?.removeEventListener('abort', stop);
      this.connection.beforeClose.delete(close);
    }
  }

  async #work(concurrency: number, drainTimeout: number): Promise<void> {
    try {
      while (!this.#stopped.aborted) {
        if ((await this.#awaitAtMost(concurrency - 1, 250)) && !this.#stopped.aborted) await this.#receive(Math.min(1000, concurrency - this.#jobs.size));
      }
    } finally {
      for (const end = performance.now() + drainTimeout; this.#jobs.size > 0 && !this.#isClosing && performance.now() < end; ) {
        await this.#awaitAtMost(0, Math.min(250, end - performance.now()));
      }
      for (const job of this.#jobs) job.abort.abort(this.#shutdown);
      await this.#awaitAtMost(0, grace);
      for (const job of this.#jobs) job.abandon?.(this.#shutdown);
      await this.#awaitAtMost(0, Infinity);
    }
  }

  async #awaitAtMost(jobs: number, limit: number): Promise<boolean> {
    for (const deadline = performance.now() + limit; this.#jobs.size > jobs && performance.now() < deadline; ) {
      let cancel = () => {};
      await new Promise<void>((wake) => (cancel = after(deadline - performance.now(), (this.#wake = wake))));
      cancel();
    }
    return this.#jobs.size <= jobs;
  }

  async #receive(limit: number): Promise<void> {
    const busy = this.#jobs.size > 0;
    const asked = performance.now();
    let received: { messages: Delivery[]; lockMs: number };
    try {
      // A shutdown lets this short wait end, or the messages in its response would stay locked.
      const request = { method: 'POST', path: `${this.#path}/receive?limit=${limit}&wait=1`, headers: { 'worker-busy': String(busy) }, signal: this.#stopped, timeout: 30_000 };
      received = JSON.parse((await this.connection.send({ ...request, pool: 'waits' })).text);
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      this.connection.warn(`stela: a worker is waiting: ${error.message}`);
      return pause(1000, this.#stopped);
    }
    this.#lock = received.lockMs;
    // The response may have waited behind blocking handlers, and the keeper did not know its locks.
    const isLate = performance.now() - asked > 1000 + this.#lock / 4;
    const isHeld = await Promise.all(received.messages.map(({ receipt }) =>
      !isLate || this.#acknowledge({ renew: [receipt] }).then(() => true, (error) => !isKind(error, 'stale-receipt'))));
    for (const delivery of received.messages.filter((_, i) => isHeld[i])) {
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
      while (!(await this.#awaitAtMost(0, 1000)) && !this.#stopped.aborted) {
        if (delivery.spare && (await this.#acknowledge({ renew: [delivery.receipt] }).then(() => true, () => false))) return;
      }
    } else if (delivery.spare && !jobs.some((job) => job.delivery.alone)) {
      void this.#process(delivery);
    } else {
      // The patience grows, or steady work would starve the message.
      this.#returned = { first: now - this.#returned.last > 3_600_000 ? now : this.#returned.first, last: now };
      const patience = 1000 + (now - this.#returned.first) / 4;
      const hasLongJob = jobs.some((job) => now - job.started > patience);
      await this.#outcomes.settle(delivery.receipt, 'return', hasLongJob ? { retryAfter: 2 } : undefined);
      while (!hasLongJob && !this.#stopped.aborted && performance.now() < now + patience && !(await this.#awaitAtMost(0, 250)));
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
        this.#startInTurn(() => void this.#call(job).then(resolve, reject));
      });
      if (job.isWatching) job.abort.signal.throwIfAborted();
      await this.#outcomes.settle(delivery.receipt, 'accept');
    } catch (error) {
      await this.#fail(job, error);
    } finally {
      settled.abort(over);
      job.unwatch?.();
      this.#jobs.delete(job);
      this.#wake();
    }
  }

  /** Uses an attempt only if the job may be at fault. */
  async #fail(job: Job, error: unknown): Promise<void> {
    const { receipt, partition, offset } = job.delivery;
    if (job.abort.signal.reason === this.#shutdown) return this.#outcomes.settle(receipt, 'return');
    const errors = members(error);
    const reason = describe(job.timeout && error !== job.timeout ? new Error(job.timeout.message, { cause: error }) : error);
    this.connection.warn(`stela: message ${partition}/${offset} failed: ${reason}`);
    if (errors.every((member) => member instanceof UnavailableError && this.connection.outages.has(member))) { // An outage is not the job's fault.
      return this.#outcomes.settle(receipt, 'return', { retryAfter: 2 });
    }
    await this.#outcomes.settle(receipt, errors.some((member) => member instanceof Reject) ? 'reject' : 'release', { errors: reason });
  }

  /** Starts handlers one by one. After one has blocked, the finished jobs are acknowledged before the next one can block. */
  #startInTurn(start: () => void): void {
    this.#starts = this.#starts.then(async () => {
      const began = performance.now();
      start();
      await nextTurn();
      if (performance.now() - began > blocking) await atMost(1000, Promise.all(this.#outcomes.pending));
    });
  }

  async #call(job: Job): Promise<void> {
    job.abort.signal.throwIfAborted();
    const message = messageOf<Data>(job, this.topic);
    const due = String(message.headers['deliver-at']);
    if (!this.#hasWarnedOfDelay && /^\d{13}$/.test(due) && Number(due) > Date.now() + 1000) {
      this.#hasWarnedOfDelay = true;
      this.connection.warn(`stela: a delayed job has arrived early: run 'stela queue alter ${this.queue} --delays', or check the clocks`);
    }
    job.unwatch = this.#watch(job);
    try {
      await this.handler(message);
    } finally {
      job.unwatch();
    }
  }

  /** Reports a handler that takes long, and ends one that reaches the time limit, whose lock would otherwise be renewed for ever. */
  #watch(job: Job): () => void {
    const { partition, offset } = job.delivery;
    const report = (age: number) => {
      this.connection.warn(`stela: message ${partition}/${offset} is still running after ${age / 1000} s; if its handler hangs, set handlerTimeout`);
      cancelReport = after(age, () => report(2 * age));
    };
    let cancelReport = after(this.#lock, report.bind(null, this.#lock));
    let cancelLimit = after(this.timeLimit, () => {
      const timeout = (job.timeout = new Error(`the handler timed out after ${this.timeLimit / 1000} s`));
      cancelLimit = after(grace, () => job.abandon?.(timeout));
      job.abort.abort(timeout);
    });
    return () => {
      cancelReport();
      cancelLimit();
    };
  }

  async #renew(job: Job, settled: AbortSignal): Promise<void> {
    const { receipt } = job.delivery;
    // After a blocked event loop, only the queue knows whether the keeper has saved the lock. So it is asked at least once.
    for (let ends = job.started + this.#lock, hasFailed = false; !settled.aborted && (!hasFailed || performance.now() < ends); ) {
      if (!hasFailed) this.keeper.keep(this.#path, receipt, this.#lock, ends - performance.now(), this.timeLimit);
      await pause(Math.min(this.#lock / 3, ends - performance.now()), settled);
      if (settled.aborted) break;
      const sent = performance.now();
      try {
        await this.#acknowledge({ renew: [receipt] }, Math.max(hasFailed ? 100 : this.#lock / 3, ends - sent), settled);
        [ends, hasFailed] = [sent + this.#lock, false];
      } catch (error) {
        if (isKind(error, 'stale-receipt')) break;
        hasFailed = true;
      }
    }
    this.keeper.drop(this.#path, receipt);
    if (!settled.aborted) job.abort.abort(new Error("the message's lock has ended"));
  }

  async #acknowledge(body: object, timeout?: number, signal?: AbortSignal): Promise<void> {
    this.#lock = JSON.parse((await this.connection.send({ method: 'POST', path: `${this.#path}/acknowledge`, body, timeout, signal, pool: 'acknowledgements' })).text).lockMs;
  }
}
