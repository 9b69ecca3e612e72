// Sends requests to whichever node serves them.

import { fetch, type Dispatcher } from 'undici';
import { only } from './arguments.js';
import { atMost, backoff, pause, RequestClock } from './clock.js';
import { ConflictError, isKind, OutcomeUnknownError, RejectedError, rejection, UnavailableError } from './errors.js';
import { exchange, type Response } from './exchange.js';
import { stringify } from './json.js';
import type { ClientOptions } from './options.js';
import { Pool } from './pool.js';

export interface Request {
  path: string;
  method?: string;
  body?: unknown;
  headers?: Record<string, string>;
  /** Says that the request stores something, and whether the cluster recognizes a repeat of it. */
  write?: 'repeatable' | 'once';
  /** What the program needs for a resend if the outcome of a write is unknown. */
  resend?: Partial<Pick<OutcomeUnknownError, 'events' | 'id'>>;
  /** Acknowledgements must not wait behind a burst of calls, and no request must wait behind those that wait for records. */
  pool?: 'calls' | 'acknowledgements' | 'waits';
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

const handshake = /CERT|UNABLE_TO_|WRONG_VERSION|UNKNOWN_CA/;

/** The token function has thrown, so the attempt was not sent. */
class TokenError extends Error {}

/** The call's time has run out while it waited for its turn. */
class TurnError extends Error {}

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
  /** Each stops a worker, which needs the connections to hand its jobs back. */
  readonly beforeClose = new Set<() => Promise<void>>();
  /** The UnavailableErrors of this client, which a worker must tell from those of another cluster. */
  readonly outages = new WeakSet<UnavailableError>();
  readonly #nodes: string[];
  readonly #pools: Record<NonNullable<Request['pool']>, Pool>;
  readonly #clock = new RequestClock();
  readonly #options: ClientOptions;
  #node = 0;
  #closed = false;
  #hasResponded = false;
  /** The history in which the program's versions were counted. A restore begins another one. */
  #history?: string;
  /** The login of the latest request. */
  #authorization?: string;

  constructor(options: ClientOptions) {
    only(options, 'nodes', 'source', 'timeout', 'tls', 'user', 'password', 'token', 'warn', 'connections', 'cacheBytes');
    const { nodes = '127.0.0.1:9644', source = '/stela-client', timeout = 30_000, connections = 32, warn, tls, user, password, token } = options;
    if (!Number.isInteger(connections) || connections < 1) throw new TypeError('connections must be a whole number from 1');
    if (warn != null && typeof warn !== 'function') throw new TypeError('warn must be a function, such as (text) => logger.warn(text)');
    if (!user !== !password || (user && token)) throw new TypeError('give either a user with a password, or a token');
    if (!(timeout > 0 && timeout < 2 ** 31)) throw new TypeError('the timeout must be a positive number of milliseconds');
    this.#nodes = String(nodes).split(',').map((node) => {
      const address = node.includes('://') ? node : `${tls ? 'https' : 'http'}://${node.trim()}`;
      // The parser's error would quote a password, also one whose slash makes the address malformed.
      if (/:\/\/([^/]*|[^/:[]*:(?!\d+\/).*)@/.test(address)) throw new TypeError('give the login as user and password, not in the address');
      const url = new URL(address);
      const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(url.hostname);
      if (!/^https?:$/.test(url.protocol)) throw new TypeError(`the client does not speak ${url.protocol}//: give the HTTP address of a node, such as 127.0.0.1:9644`);
      if (url.protocol === 'http:' && (tls || ((user || token) && !isLocal))) throw new TypeError(`${url} is not encrypted: use https://`);
      return url.href.replace(/\/$/, '');
    });
    if (!Object.values(tls ?? {}).every((pem) => pem === undefined || String(pem).includes('-----BEGIN'))) {
      throw new TypeError('tls takes the contents of PEM files: use readFileSync');
    }
    this.source = source;
    this.timeout = Number(timeout);
    this.#options = options;
    this.#pools = { calls: new Pool(connections, tls), acknowledgements: new Pool(16, tls), waits: new Pool(Infinity, tls) };
  }

  async close(): Promise<void> {
    if (this.beforeClose.size > 0) await atMost(5000, Promise.allSettled([...this.beforeClose].map((stop) => stop())));
    this.#closed = true;
    await Promise.all(Object.values(this.#pools).map((pool) => pool.close()));
  }

  /** Never throws, because a broken logger must not keep a worker from acknowledging. */
  warn(message: string): void {
    try {
      (this.#options.warn ?? console.warn)(message);
    } catch {
      console.warn(message);
    }
  }

  /** Returns what another thread needs for a request. The preferred node comes first. */
  route(): object {
    return {
      nodes: [...this.#nodes.slice(this.#node), ...this.#nodes.slice(0, this.#node)],
      headers: { 'content-type': 'application/json', ...(this.#authorization && { authorization: this.#authorization }) },
      tls: this.#options.tls,
    };
  }

  /** Sends later requests to the next node. */
  avoid(node: number): void {
    if (this.#node === node) this.#node = (node + 1) % this.#nodes.length;
  }

  send(request: Request): Promise<Reply> {
    return this.#clock.during(() => this.#retry(request));
  }

  async #retry(request: Request): Promise<Reply> {
    const { timeout = this.timeout, write, signal } = request;
    const body = request.body === undefined ? undefined : stringify(request.body);
    const pool = this.#pools[request.pool ?? 'calls'];
    let deadline = this.#clock.now() + timeout;
    let mayBeStored = false;
    for (let failures = 1, badHandshakes = 0; ; failures++) {
      const queued = this.#clock.now();
      let node = this.#node;
      let headers: Record<string, string> | undefined;
      let hasLeft = false;
      try {
        return await pool.inTurn(failures > 1, async (hasWaited) => {
          // A burst is no outage, so the wait for a turn counts only since the last response.
          if (hasWaited) deadline += Math.max(0, pool.lastServed - queued);
          if (hasWaited && deadline - this.#clock.now() < timeout / 10) throw new TurnError('earlier requests are still waiting for a response');
          node = this.#node;
          headers = await this.#headers(request);
          const limit = Math.min(deadline - this.#clock.now(), timeout / Math.min(3, this.#nodes.length));
          const dispatcher = pool.dispatcher(() => (hasLeft = true));
          const reply = await this.#attempt(node, request, { headers, body, dispatcher }, limit);
          pool.lastServed = this.#clock.now();
          return reply;
        });
      } catch (error) {
        const cause = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
        let [isFinal, wait] = [!headers, backoff(failures / this.#nodes.length)];
        if (error instanceof TokenError || error instanceof TurnError) {
          [isFinal, wait] = [false, backoff(failures)];
        } else if (error instanceof RejectedError) {
          isFinal = ![408, 429, 502, 503, 504].includes(error.status);
          if (isFinal) pool.lastServed = this.#clock.now();
          // A proxy's 503 may follow a request that it has passed on.
          mayBeStored ||= error.status >= 500 && !(error.kind && [501, 503].includes(error.status));
          if (error.status === 429) wait = 1000;
        } else if (handshake.test(cause.code ?? '')) {
          badHandshakes++;
        } else {
          mayBeStored ||= hasLeft;
        }
        // The cluster looks for a repeat before it reports a conflict or a reused id.
        if (error instanceof ConflictError || isKind(error, 'reused-id') || (isFinal && !(write && mayBeStored))) throw error;
        if (headers) this.avoid(node);
        if (!isFinal && badHandshakes < this.#nodes.length && !(mayBeStored && write === 'once') && this.#clock.now() + 2 * wait + 50 < deadline) {
          await pause(wait, signal);
          if (!signal?.aborted) continue;
        }
        const reason = !headers ? (error as Error).message
          : `${this.#nodes[node]}: ${cause.message || cause.code}${this.#hasResponded ? '' : '; check the HTTP port, and whether it needs TLS'}`;
        if (write && mayBeStored) throw Object.assign(new OutcomeUnknownError(`the write may have been stored: ${reason}`, { cause }), request.resend);
        const outage = new UnavailableError(`no node has served the request: ${reason}`, { cause });
        this.outages.add(outage);
        throw outage;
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
    this.#authorization = headers.authorization;
    return headers;
  }

  async #attempt(node: number, { path, method, live, signal }: Request, content: { headers: Record<string, string>; body?: string; dispatcher: Dispatcher }, limit: number): Promise<Reply> {
    const abort = new AbortController();
    const cancelTimer = this.#clock.after(limit, () => abort.abort(new Error('no response in time')));
    const stop = () => abort.abort(new Error('stopped'));
    if (method !== 'POST') signal?.addEventListener('abort', stop);
    if (!method && signal?.aborted) stop();
    try {
      const [url, init] = [`${this.#nodes[node]}/v1${path}`, { ...content, signal: abort.signal }];
      // Only a read needs fetch, for a body that is live or compressed. Neither follows a redirect, which would turn an append into a read.
      const response: Response = await (method ? exchange(url, method, init) : fetch(url, { ...init, redirect: 'manual' }));
      this.#hasResponded = true;
      const text = live && response.ok ? '' : await response.text();
      if (!response.ok) throw rejection(response.status, text, content.headers.authorization);
      if (!live && path.startsWith('/topics/')) this.#history ??= response.headers.get('stela-history') ?? '0';
      return { response, text, node };
    } finally {
      cancelTimer();
      signal?.removeEventListener('abort', stop);
    }
  }
}
