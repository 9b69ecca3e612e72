// Sends requests to whichever node serves them.

import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, fetch, type Response } from 'undici';
import type { ClientOptions } from './client.js';
import { ConflictError, OutcomeUnknownError, RejectedError, rejection, UnavailableError } from './errors.js';
import { stringify } from './json.js';

export interface Request {
  path: string;
  method?: string;
  body?: unknown;
  headers?: Record<string, string>;
  /** Says that the request stores something, and whether the cluster recognizes a repeat of it. */
  write?: 'repeatable' | 'once';
  /** Leaves the body of a successful response unread. */
  live?: boolean;
  timeout?: number;
  /** Ends the retries, and any attempt but a POST, whose response may have locked messages. */
  signal?: AbortSignal;
}

export interface Reply {
  response: Response;
  text: string;
  node: number;
}

/** Encodes a name for a path. */
export function segment(name: string): string {
  if (typeof name !== 'string' || /^\.{0,2}$/.test(name)) throw new TypeError(`"${name}" cannot be a name: use a string other than "", "." and ".."`);
  return encodeURIComponent(name);
}

/** Waits, but no longer than until the signal aborts. */
export async function pause(milliseconds: number, signal?: AbortSignal): Promise<void> {
  await sleep(milliseconds, undefined, { signal }).catch(() => {});
}

/** Returns a random wait that grows with the number of failures. */
export function backoff(failures: number): number {
  return Math.random() * Math.min(1000, 10 * 2 ** failures);
}

const unreachable = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
const handshake = /CERT|UNABLE_TO_|WRONG_VERSION|UNKNOWN_CA/;

/** The token function has thrown, so the attempt was not sent. */
class TokenError extends Error {}

async function askForToken(token: () => string | Promise<string>): Promise<string> {
  try {
    return await token();
  } catch (cause) {
    throw new TokenError(`the token function failed: ${cause}`, { cause });
  }
}

export class Connection {
  readonly source: string;
  readonly timeout: number;
  readonly warn: (message: string) => void;
  readonly #nodes: string[];
  readonly #agent: Agent;
  readonly #options: ClientOptions;
  #node = 0;
  #closed = false;
  #hasResponded = false;
  /** The history in which the program's versions were counted. A restore begins another one. */
  #history?: string;

  constructor(options: ClientOptions) {
    const { nodes = '127.0.0.1:9644', source = '/stela-client', timeout = 30_000, warn = console.warn, tls, user, password, token, ...unknown } = options;
    if (typeof options !== 'object' || Object.keys(unknown).length > 0) throw new TypeError(`unknown options (${Object.keys(unknown)}): use, for example, { nodes: ['a:9644'] }`);
    if (!user !== !password || (user && token)) throw new TypeError('give either a user with a password, or a token');
    if (!(timeout > 0 && timeout < 2 ** 31)) throw new TypeError('the timeout must be a positive number of milliseconds');
    this.#nodes = String(nodes).split(',').map((node) => {
      const url = new URL(node.includes('://') ? node : `${tls ? 'https' : 'http'}://${node.trim()}`);
      const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(url.hostname);
      if (url.username) throw new TypeError('give the login as user and password, not in the address');
      if (url.protocol !== 'https:' && (url.protocol !== 'http:' || tls || ((user || token) && !isLocal))) throw new TypeError(`${url} is not encrypted: use https://`);
      return url.href.replace(/\/$/, '');
    });
    if (!Object.values(tls ?? {}).every((pem) => pem === undefined || String(pem).includes('-----BEGIN'))) {
      throw new TypeError('tls takes the contents of PEM files: use readFileSync');
    }
    this.source = source;
    this.timeout = timeout;
    this.warn = warn;
    this.#options = options;
    this.#agent = new Agent({ connect: tls });
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#agent.destroy();
  }

  /** Sends later requests to the next node. */
  avoid(node: number): void {
    if (this.#node === node) this.#node = (node + 1) % this.#nodes.length;
  }

  async send(request: Request): Promise<Reply> {
    const { timeout = this.timeout, write, signal } = request;
    const body = request.body === undefined ? undefined : stringify(request.body);
    const deadline = performance.now() + timeout;
    let mayBeStored = false;
    for (let failures = 1, badHandshakes = 0; ; failures++) {
      const node = this.#node;
      let headers: Record<string, string> | undefined;
      try {
        headers = await this.#headers(request);
        return await this.#attempt(node, request, headers, body, Math.min(deadline - performance.now(), timeout / Math.min(3, this.#nodes.length)));
      } catch (error) {
        const cause = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
        let [isFinal, wait] = [!headers, backoff(failures / this.#nodes.length)];
        if (error instanceof TokenError) {
          [isFinal, wait] = [false, backoff(failures)];
        } else if (error instanceof RejectedError) {
          isFinal = ![408, 429, 502, 503, 504].includes(error.status);
          // A proxy's 503 may follow a request that it has passed on.
          mayBeStored ||= error.status >= 500 && !(error.kind && [501, 503].includes(error.status));
          if (error.status === 429) wait = 1000;
        } else if (handshake.test(cause.code ?? '')) {
          badHandshakes++;
        } else if (headers) {
          mayBeStored ||= !unreachable.test(cause.code ?? '') && cause.syscall !== 'connect';
        }
        // The cluster looks for a repeat before it reports a conflict.
        if (error instanceof ConflictError || (isFinal && !(write && mayBeStored))) throw error;
        if (headers) this.avoid(node);
        if (!isFinal && badHandshakes < this.#nodes.length && !(mayBeStored && write === 'once') && performance.now() + 2 * wait + 50 < deadline) {
          await pause(wait, signal);
          if (!signal?.aborted) continue;
        }
        const reason = !headers ? (error as Error).message
          : `${this.#nodes[node]}: ${cause.message || cause.code}${this.#hasResponded ? '' : '; check the HTTP port, and whether it needs TLS'}`;
        throw write && mayBeStored ? new OutcomeUnknownError(`the write may have been stored: ${reason}`, { cause }) : new UnavailableError(`no node has served the request: ${reason}`, { cause });
      }
    }
  }

  /** Yields the pages of a read. */
  async *pages(path: string, query: URLSearchParams): AsyncGenerator<Reply> {
    // Only the link's query counts, because a proxy may serve the API below another path.
    for (let next: string | undefined = String(query); next !== undefined; ) {
      const reply = await this.send({ path: `${path}?${next}` });
      yield reply;
      next = /\?([^>]*)>; *rel="?next/.exec(reply.response.headers.get('link') ?? '')?.[1];
    }
  }

  async #headers(request: Request): Promise<Record<string, string>> {
    if (this.#closed) throw new TypeError('the client is closed');
    const { user, password, token } = this.#options;
    const headers: Record<string, string> = { 'content-type': 'application/json', ...request.headers };
    if (this.#history) headers['stela-history'] = this.#history;
    if (user) headers.authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
    if (token) headers.authorization = `Bearer ${(typeof token === 'string' ? token : await askForToken(token)).trim()}`;
    if (/[^ -~]/.test(headers.authorization ?? '')) throw new TypeError('the token must be one line of ASCII');
    return headers;
  }

  async #attempt(node: number, { path, method, live, signal }: Request, headers: Record<string, string>, body: string | undefined, limit: number): Promise<Reply> {
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(new Error('no response in time')), limit);
    const stop = () => abort.abort(new Error('stopped'));
    if (method !== 'POST') signal?.addEventListener('abort', stop);
    try {
      // A redirect would turn an append into a read that succeeds.
      const init = { method, headers, body, signal: abort.signal, dispatcher: this.#agent, redirect: 'manual' } as const;
      const response = await fetch(`${this.#nodes[node]}/v1${path}`, init);
      this.#hasResponded = true;
      const text = live && response.ok ? '' : await response.text();
      if (!response.ok) throw rejection(response.status, text);
      if (!live && path.startsWith('/topics/')) this.#history ??= response.headers.get('stela-history') ?? '0';
      return { response, text, node };
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', stop);
    }
  }
}
