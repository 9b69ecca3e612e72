import { Agent, type Dispatcher } from 'undici';
import type { ClientOptions } from './options.js';

/** Bounds the requests in flight, and with them the connections to each node. */
export class Pool {
  readonly #agent: Agent;
  /** In each, the oldest comes first. They are empty unless no place is free. Retries go before new requests. */
  readonly #retries = new Set<() => void>();
  readonly #fresh = new Set<() => void>();
  #free: number;
  /** When a node last served one of the pool's requests, by the RequestClock. */
  lastServed = 0;

  constructor(size: number, tls: ClientOptions['tls']) {
    this.#free = size;
    // A proxy may offer HTTP/2, but the pool relies on one request per connection.
    this.#agent = new Agent({ connect: tls, allowH2: false, connections: Number.isFinite(size) ? size : null });
  }

  /** Runs an attempt when its turn has come. It waits here and not in the agent, where its time limit would be running. */
  async inTurn<Result>(isRetry: boolean, attempt: (hasWaited: boolean) => Promise<Result>): Promise<Result> {
    const isFull = this.#free === 0;
    if (isFull) await new Promise<void>((resolve) => (isRetry ? this.#retries : this.#fresh).add(resolve));
    else this.#free--;
    try {
      return await attempt(isFull);
    } finally {
      const waiting = this.#retries.size > 0 ? this.#retries : this.#fresh;
      const [next] = waiting;
      if (next) {
        waiting.delete(next);
        next();
      } else {
        this.#free++;
      }
    }
  }

  /** Returns a dispatcher that calls onSend just before it writes a request to an established connection. */
  dispatcher(onSend: () => void): Dispatcher {
    return this.#agent.compose((dispatch) => (options, handler) => {
      const onRequestStart = handler.onRequestStart?.bind(handler);
      handler.onRequestStart = (controller, context) => {
        onSend();
        onRequestStart?.(controller, context);
      };
      return dispatch(options, handler);
    });
  }

  close(): Promise<void> {
    return this.#agent.destroy();
  }
}
