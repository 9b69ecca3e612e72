// Makes a request without fetch, whose streams and objects take most of a small request's time.

import type { Dispatcher, Response as FetchResponse } from 'undici';

/** The part of a response of fetch that the client uses. */
export type Response = Pick<FetchResponse, 'ok' | 'status' | 'body' | 'text'> & { headers: { get(name: string): string | null } };

interface Content {
  headers: Record<string, string>;
  body?: string;
  dispatcher: Dispatcher;
  signal: AbortSignal;
}

/** Resolves when the whole response has arrived. Its content is only available as text. */
export function exchange(url: string, method: string, { headers, body, dispatcher, signal }: Content): Promise<Response> {
  return new Promise((resolve, reject) => {
    const { origin, pathname, search } = new URL(url);
    const [chunks, fields] = [[] as Buffer[], new Map<string, string>()];
    let status = 0;
    let cancel: ((reason: Error) => void) | undefined;
    signal.addEventListener('abort', () => {
      reject(signal.reason);
      cancel?.(signal.reason);
    });
    // Some firewalls reject a request without a user agent, so it has that of fetch.
    dispatcher.dispatch({ origin, path: pathname + search, method: method as Dispatcher.HttpMethod, headers: { 'user-agent': 'undici', ...headers }, body }, {
      // A request that was given up while it waited for a connection must not be sent.
      onConnect: (abort) => (signal.aborted ? abort(signal.reason) : (cancel = abort)),
      onHeaders(code, raw) {
        status = code;
        for (let i = 0; i < raw.length; i += 2) fields.set(String(raw[i]).toLowerCase(), String(raw[i + 1]));
        return true;
      },
      onData: (chunk) => chunks.push(chunk) > 0,
      onComplete: () => resolve({
        status, ok: status < 300, body: null, headers: { get: (name) => fields.get(name) ?? null }, text: async () => Buffer.concat(chunks).toString(),
      }),
      onError: reject,
    });
  });
}
