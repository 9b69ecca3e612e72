import { performance } from 'node:perf_hooks';
import { clearInterval, clearTimeout, setInterval, setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';

/** Waits, but no longer than until the signal aborts. */
export async function pause(milliseconds: number, signal?: AbortSignal): Promise<void> {
  await sleep(Math.max(0, milliseconds), undefined, { signal }).catch(() => {});
}

/** A reason for a signal that only ends waits. Without one, each abort would capture a stack trace. */
export const over = new Error('the wait is over');

/** Waits for a promise, but no longer than the limit. */
export async function atMost(limit: number, promise: Promise<unknown>): Promise<void> {
  const done = new AbortController();
  await Promise.race([promise, pause(limit, done.signal)]).finally(() => done.abort(over));
}

/** Node.js runs a timer with a longer delay at once. */
const maxDelay = 2 ** 31 - 1;

/** Calls the action after some milliseconds, and returns a function that cancels the call. */
export function after(milliseconds: number, action: () => void): () => void {
  let timer: NodeJS.Timeout | undefined;
  const wait = (left: number) => {
    timer = setTimeout(() => (left > maxDelay ? wait(left - maxDelay) : action()), Math.min(left, maxDelay));
  };
  if (milliseconds !== Infinity) wait(Math.max(0, milliseconds));
  return () => clearTimeout(timer);
}

/** Returns a random wait that grows with the number of failures. */
export function backoff(failures: number): number {
  return Math.random() * Math.min(1000, 10 * 2 ** failures);
}

const tick = 250;

/** Measures how long requests take. It stands still while the program blocks the event loop, for which no node is to blame. */
export class RequestClock {
  #time = 0;
  #lastReading = performance.now();
  /** The ticker runs while there are requests, so a longer gap between two readings is a blocked loop. */
  #ticker?: NodeJS.Timeout;
  #requests = 0;

  now(): number {
    const reading = performance.now();
    this.#time += Math.min(reading - this.#lastReading, 2 * tick);
    this.#lastReading = reading;
    return this.#time;
  }

  async during<Result>(request: () => Promise<Result>): Promise<Result> {
    if (this.#requests++ === 0) this.#ticker = setInterval(() => this.now(), tick).unref();
    try {
      return await request();
    } finally {
      if (--this.#requests === 0) clearInterval(this.#ticker);
    }
  }

  /** Calls the action after some milliseconds, and returns a function that cancels the call. */
  after(limit: number, action: () => void): () => void {
    const end = this.now() + limit;
    let timer = setTimeout(() => check(), Math.max(0, limit));
    const check = () => {
      const left = end - this.now();
      if (left > 0) timer = setTimeout(check, left);
      else action();
    };
    return () => clearTimeout(timer);
  }
}
