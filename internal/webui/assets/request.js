// Calls HTTP APIs whose errors are problem documents.

/** A Problem is a request that failed. The status 0 means that there was no response. */
export class Problem extends Error {
  /**
   * @param {number} status
   * @param {{ type?: string, title?: string, detail?: string }} body
   * @param {number} retryAfter in seconds
   */
  constructor(status, body, retryAfter = 0) {
    super(body.detail ?? '');
    this.status = status;
    this.kind = body.type?.split(':').pop() ?? '';
    this.title = body.title ?? `status ${status}`;
    this.retryAfter = retryAfter;
  }

  /** Whether no response came from the server itself, as during its restart. */
  get unreachable() {
    return this.status === 0 || this.kind === 'proxy';
  }

  /** Whether the same request may succeed later. */
  get temporary() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

// A server that hangs keeps its connections open. This is longer than any request may take.
const timeout = 20_000;

/**
 * Sends a request, and throws a Problem unless it succeeds and its whole response arrives.
 * @param {string} url
 * @param {RequestInit} options
 * @param {string} doubt says what may have happened if a change gets no verdict; '' if that does not matter
 */
export async function request(url, options = {}, doubt = 'The change may have been made. Check that before you repeat it.') {
  const signals = [AbortSignal.timeout(timeout), ...(options.signal ? [options.signal] : [])];
  let problem;
  try {
    const response = await fetch(url, { ...options, signal: AbortSignal.any(signals) });
    const content = await response.arrayBuffer();
    const whole = new Response(content.byteLength > 0 ? content : null, response);
    if (whole.ok) return whole;
    problem = new Problem(whole.status, await whole.json().catch(() => proxyProblem(whole.status)), Number(whole.headers.get('Retry-After')));
  } catch {
    options.signal?.throwIfAborted();
    problem = new Problem(0, { title: 'the server is not responding' });
  }
  if (doubt && (options.method ?? 'GET') !== 'GET' && (problem.unreachable || [500, 504].includes(problem.status))) {
    problem.message = `${doubt} Cause: ${problem.unreachable ? problem.title : problem.message || problem.title}.`;
    problem.title = 'the outcome is unknown';
  }
  throw problem;
}

/**
 * Explains an error that has no problem document, and so comes from a proxy.
 * @param {number} status
 */
function proxyProblem(status) {
  if (status >= 502) {
    const detail = `the proxy reports status ${status}; if the server is running, check the proxy's log and its limit for headers (proxy_buffer_size in nginx)`;
    return { type: 'proxy', title: 'the server is not responding', detail };
  }
  const detail = status === 413 ? 'raise its limit for bodies (client_max_body_size in nginx)' : 'its log has the cause';
  return { title: `a proxy rejected the request with status ${status}`, detail };
}

/**
 * Waits for a time, or until the signal aborts.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      signal?.removeEventListener('abort', end);
      clearTimeout(timer);
      resolve();
    };
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener('abort', end);
  });
}

/**
 * Calls refresh at an interval until the signal aborts. A hidden page asks for nothing. Live pages
 * use short requests, because over HTTP/1.1 all tabs of a browser share six connections to a server.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @param {() => Promise<unknown>} refresh
 * @param {(error: unknown) => void} report gets the error of each call, or undefined
 */
export async function poll(ms, signal, refresh, report) {
  while (!signal.aborted) {
    let wait = ms;
    try {
      await refresh();
      if (!signal.aborted) report(undefined);
    } catch (error) {
      if (signal.aborted) return;
      report(error);
      // The audit log records each denial, so a page that was left open must not repeat it.
      if (error instanceof Problem && [400, 401, 403].includes(error.status)) return;
      wait = Math.max(ms, 1000, error instanceof Problem ? 1000 * error.retryAfter : 0);
    }
    do await sleep(wait, signal);
    while (document.hidden && !signal.aborted);
  }
}
