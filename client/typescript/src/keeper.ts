// While handlers block the event loop, a worker can neither renew locks nor acknowledge finished jobs. A thread
// keeps the locks for that time. It sends nothing as long as the worker's own renewals are on time.

import { Worker as Thread } from 'node:worker_threads';
import type { Connection } from './connection.js';

// The program is a string without dependencies, because bundlers and test runners move and rewrite files.
// It renews a lock for twenty durations or the handlers' time limit at most, so that a handler in an endless loop loses its job.
const program = `
const { parentPort } = require('node:worker_threads');
const queues = new Map();
let route;
let failures = 0;

parentPort.on('message', (message) => {
  for (const { path, receipt, lock, left, limit } of message.reports) {
    if (!queues.has(path)) queues.set(path, new Map());
    if (!lock) queues.get(path).delete(receipt);
    else queues.get(path).set(receipt, { lock, due: performance.now() + left - lock / 2, last: performance.now() + Math.min(20 * lock, limit) });
  }
  route = message.route;
});

function renew(path, jobs) {
  const [[, { lock }]] = jobs;
  const postpone = (wait) => jobs.forEach(([, job]) => (job.due = performance.now() + wait));
  const url = route.nodes[failures % route.nodes.length] + '/v1' + path + '/acknowledge';
  const fail = () => {
    failures++;
    postpone(lock / 20);
  };
  postpone(lock / 3);
  require(url.startsWith('https:') ? 'node:https' : 'node:http')
    .request(url, { ...route.tls, method: 'POST', headers: route.headers, signal: AbortSignal.timeout(Math.ceil(lock / 4)) })
    .on('response', (response) => response.resume().statusCode >= 429 && fail())
    .on('error', fail)
    .end(JSON.stringify({ renew: jobs.map(([receipt]) => receipt) }));
}

setInterval(() => {
  const now = performance.now();
  for (const [path, jobs] of queues) {
    const overdue = [...jobs].filter(([, job]) => job.due <= now && now < job.last);
    if (overdue.length > 0) renew(path, overdue.slice(0, 1000));
  }
}, 100);
`;

/** The workers of a client share one Keeper. */
export class Keeper {
  /** It runs while there are workers, unless the platform forbids threads. */
  #thread?: Thread;
  #workers = 0;
  /** They go to the thread in one message, by a microtask that is queued before their handlers start. */
  readonly #reports: object[] = [];

  constructor(private connection: Connection) {}

  async during(work: () => Promise<void>): Promise<void> {
    if (this.#workers++ === 0) this.#start();
    try {
      await work();
    } finally {
      if (--this.#workers === 0) await this.#thread?.terminate();
    }
  }

  /** Reports the duration of a lock, how many milliseconds of it are left, and the handler's time limit. */
  keep(path: string, receipt: string, lock: number, left: number, limit: number): void {
    this.#report({ path, receipt, lock, left, limit });
  }

  drop(path: string, receipt: string): void {
    this.#report({ path, receipt });
  }

  #report(report: object): void {
    if (!this.#thread || this.#reports.push(report) > 1) return;
    // A test runner's fake timers would replace queueMicrotask.
    void Promise.resolve().then(() => this.#thread?.postMessage({ reports: this.#reports.splice(0), route: this.connection.route() }));
  }

  #start(): void {
    const warn = (error: unknown) => this.connection.warn(`stela: handlers must not block the event loop, because the thread that keeps their locks failed: ${error}`);
    try {
      // The thread must not inherit the program's loaders and preloaded modules.
      this.#thread = new Thread(program, { eval: true, execArgv: [], env: { ...process.env, NODE_OPTIONS: '' } }).on('error', warn);
      this.#thread.unref();
    } catch (error) {
      warn(error);
    }
  }
}
