// A stream's events as the cache keeps them, and as a decision gets them.

import { inspect } from 'node:util';
import type { StoredEvent } from './events.js';

/** The first events of a stream. It only grows, so concurrent commands share it without a copy. */
export class History {
  /** A program gets only copies, because it may modify them. */
  readonly #events: StoredEvent[] = [];
  /** The version of each command's last event. */
  readonly #commands = new Map<string, number>();
  /** The size of the events in the responses. */
  bytes = 0;

  /** The origin names the topic, the cluster's history and the stream's start. An erasure, a truncation and a restore change it. */
  constructor(readonly origin = '') {}

  get start(): number {
    return this.#events[0]?.version ?? 0;
  }

  get version(): number {
    return this.#events.at(-1)?.version ?? -1;
  }

  /** Adds the events of a response that no other command has added meanwhile. */
  extend(events: StoredEvent[], bytes: number): void {
    const { version } = this;
    const added = events.filter((event) => event.version > version);
    for (const event of added) {
      this.#events.push(event);
      const command = /^(.+)\/\d+$/s.exec(event.id)?.[1];
      if (command) this.#commands.set(command, event.version);
    }
    if (added.length > 0) this.bytes += Math.ceil((bytes * added.length) / events.length);
  }

  /** Returns the version of a command's last event, if the stream has one. */
  versionOf(command: string): number | undefined {
    return this.#commands.get(command);
  }

  /** Returns a decision's own array of the present events. It copies an event when that is first used. */
  view<Data>(): StoredEvent<Data>[] {
    const events = this.#events as StoredEvent<Data>[];
    const own = new Array<StoredEvent<Data>>(events.length);
    const isIndex = (name: string | symbol) => typeof name === 'string' && Number(name) < own.length && String(Number(name) >>> 0) === name;
    const fill = (i: number) => (own[i] ??= copy(events[i]!));
    const traps: ProxyHandler<typeof own> = {
      get: (_, name, receiver) => (isIndex(name) ? fill(Number(name)) : Reflect.get(own, name, receiver)),
      has: (_, name) => isIndex(name) || name in own,
    };
    // Before a change, or a look at its properties, the array gets all events. From then on it needs no traps.
    const complete = () => {
      if (!traps.get) return own;
      for (let i = 0; i < own.length; i++) fill(i);
      for (const name of Object.keys(traps)) Reflect.deleteProperty(traps, name);
      Reflect.deleteProperty(own, inspect.custom);
      return own;
    };
    for (const name of ['set', 'defineProperty', 'deleteProperty', 'getOwnPropertyDescriptor', 'ownKeys', 'preventExtensions'] as const) {
      traps[name] = (_: unknown, ...rest: unknown[]) => Reflect.apply(Reflect[name], undefined, [complete(), ...rest]);
    }
    // The console bypasses the traps, and would print an array of holes.
    Object.defineProperty(own, inspect.custom, { value: complete, configurable: true });
    return new Proxy(own, traps);
  }
}

/** Copies parsed JSON and buffers, several times as fast as structuredClone. */
function copy<Value>(value: Value): Value {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copy) as Value;
  if (Buffer.isBuffer(value)) return Buffer.from(value) as Value;
  const result = { ...value }; // Unlike assignments to an empty object, a spread keeps a member named __proto__.
  for (const name in result) if (typeof result[name] === 'object' && Object.hasOwn(result, name)) result[name] = copy(result[name]);
  return result;
}
