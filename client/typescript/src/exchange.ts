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
    const chunks: Buffer[] = [];
    let status = 0;
    let fields: Dispatcher.ResponseData['headers'] = {};
    let started: Dispatcher.DispatchController | undefined;
    signal.addEventListener('abort', () => {
      reject(signal.reason);
      started?.abort(signal.reason);
    });
    // Some firewalls reject a request without a user agent, so it has that of fetch.
    dispatcher.dispatch({ origin, path: pathname + search, method, headers: { 'user-agent': 'undici', ...headers }, body }, {
      // A request that was given up while it waited for a connection must not be sent.
      onRequestStart: (controller) => (signal.aborted ? controller.abort(signal.reason) : (started = controller)),
      onResponseStart(_, code, received) {
        status = code;
        fields = received;
      },
      onResponseData: (_, chunk) => chunks.push(chunk),
      onResponseEnd: () => resolve({
        status, ok: status < 300, body: null, headers: { get: (name) => fields[name]?.toString() ?? null }, text: async () => Buffer.concat(chunks).toString(),
      }),
      onResponseError: (_, error) => reject(error),
    });
  });
}
