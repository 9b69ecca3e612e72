// Reads server-sent events, and resumes them on any node.

import { clearTimeout, setTimeout } from 'node:timers';
import { backoff, pause } from './clock.js';
import type { Connection, Reply } from './connection.js';
import { UnavailableError } from './errors.js';
import type { WireEvent } from './events.js';
import { parse } from './json.js';

/** A node sends a heartbeat every three seconds. */
const maxSilence = 15_000;

/** Yields whole messages until the connection ends or falls silent. */
async function* messages({ response }: Reply, signal?: AbortSignal): AsyncGenerator<string[]> {
  const reader = response.body!.getReader();
  const cancel = () => void reader.cancel().catch(() => {});
  const decoder = new TextDecoder();
  signal?.addEventListener('abort', cancel);
  try {
    for (let rest = ''; !signal?.aborted; ) {
      const timer = setTimeout(cancel, maxSilence);
      const chunk = await reader.read().catch(() => undefined);
      clearTimeout(timer);
      if (!chunk || chunk.done) return;
      const parts = (rest + decoder.decode(chunk.value, { stream: true })).split('\n\n');
      rest = parts.pop()!;
      yield parts;
    }
  } finally {
    signal?.removeEventListener('abort', cancel);
    cancel();
  }
}

/** Yields events when their id has arrived. Those after the last id come again on the next connection. */
async function* flushes(reply: Reply, signal?: AbortSignal): AsyncGenerator<[string, WireEvent[]]> {
  let events: WireEvent[] = [];
  for await (const chunk of messages(reply, signal)) {
    for (const message of chunk) {
      let [id, data] = ['', ''];
      for (const line of message.split('\n')) {
        if (line === 'event: problem' || signal?.aborted) return; // If the problem is final, the next request gets it too.
        if (line.startsWith('id: ')) id = line.slice(4);
        if (line.startsWith('data:')) data += line.slice(5);
      }
      if (data) events.push(parse(data));
      if (id) {
        yield [id, events];
        events = [];
      }
    }
  }
}

/** Follows a path until the signal aborts. It calls check before each connection. */
export async function* follow(connection: Connection, path: string, signal?: AbortSignal, check?: () => Promise<void>): AsyncGenerator<[string, WireEvent[]]> {
  for (let last = '', failures = 0; !signal?.aborted; await pause(backoff(failures++), signal)) {
    try {
      await check?.();
      const reply = await connection.send({ path, signal, live: true, pool: 'waits', headers: { accept: 'text/event-stream', ...(last && { 'last-event-id': last }) } });
      for await (const flush of flushes(reply, signal)) {
        if (flush[0] !== last) yield flush;
        [last, failures] = [flush[0], 0];
      }
      connection.avoid(reply.node);
      if (failures % 30 === 29) connection.warn(`stela: no node serves the subscription to ${path}`);
    } catch (error) {
      if (signal?.aborted) return;
      if (!(error instanceof UnavailableError && last)) throw error; // A wrong address must not look like a quiet topic.
      connection.warn(`stela: a subscription is waiting: ${error.message}`);
    }
  }
}

/**
 * Lets return and throw end a subscription that is waiting for an event. A plain generator would keep its connection
 * until the next event, also after Readable.from has lost its reader.
 */
export function interruptible<Item>(signal: AbortSignal | undefined, subscribe: (signal: AbortSignal) => AsyncGenerator<Item>): AsyncGenerator<Item> {
  const ended = new AbortController();
  const end = () => ended.abort();
  const items: AsyncGenerator<Item> = (async function* () {
    if (signal?.aborted) return;
    signal?.addEventListener('abort', end);
    try {
      yield* subscribe(ended.signal);
    } finally {
      signal?.removeEventListener('abort', end);
    }
  })();
  for (const name of ['return', 'throw'] as const) {
    const finish = items[name].bind(items);
    items[name] = (value: unknown) => {
      end();
      return finish(value);
    };
  }
  return items;
}
