import { Connection } from './connection.js';
import { Histories } from './histories.js';
import { Keeper } from './keeper.js';
import type { ClientOptions } from './options.js';
import { Topic } from './topic.js';

/** A client of one cluster. It connects when it is first used. */
export class Client {
  readonly #connection: Connection;
  readonly #histories: Histories;
  readonly #keeper: Keeper;

  constructor(options: ClientOptions = {}) {
    this.#connection = new Connection(options);
    const { cacheBytes = 32 << 20 } = options;
    if (typeof cacheBytes !== 'number' || !(cacheBytes >= 0)) throw new TypeError('cacheBytes must be a number from 0');
    this.#histories = new Histories(this.#connection, cacheBytes);
    this.#keeper = new Keeper(this.#connection);
  }

  topic<Data = unknown>(name: string): Topic<Data> {
    return new Topic(this.#connection, this.#histories, this.#keeper, name);
  }

  /** Closes the connections. Workers that still run hand their jobs back, so stop them first to let the jobs finish. */
  close(): Promise<void> {
    return this.#connection.close();
  }
}
