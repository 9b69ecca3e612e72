// Calls the HTTP API, which the node also serves below /console for the console's session.

import { Problem, request, sleep } from './request.js';

/** @import { Self } from './types.js' */
/** @typedef {Record<string, string | number | null | undefined>} Query */

/** The console's path, which is longer than /console if a proxy serves the node below a path. */
export const root = new URL('..', import.meta.url).pathname.slice(0, -1);

/**
 * Returns a query string without the parameters that are empty.
 * @param {Query} query
 */
export function queryString(query) {
  const given = Object.entries(query).filter(([, value]) => value || value === 0);
  return given.length > 0 ? `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : '';
}

/**
 * Tags a template whose values are names in the API's paths. Each gets a tilde, because browsers would
 * remove the names "." and "..".
 * @param {TemplateStringsArray} texts
 * @param {...(string | Uint8Array)} names
 */
export function path(texts, ...names) {
  const encoded = names.map((name) => {
    if (typeof name === 'string') return `~${encodeURIComponent(name)}`;
    return `~${[...name].map((byte) => `%${byte.toString(16).padStart(2, '0')}`).join('')}`;
  });
  return String.raw(texts, ...encoded);
}

/**
 * @param {string} route
 * @param {Query} query
 */
export function urlOf(route, query = {}) {
  return `${root}/v1${route}${queryString(query)}`;
}

/**
 * @template Body
 * @param {string} route
 * @param {Query} [query]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Body>}
 */
export async function get(route, query, signal) {
  return (await request(urlOf(route, query), { signal })).json();
}

/**
 * Repeats a read while it is throttled, the node restarts or the cluster elects a leader.
 * @template Result
 * @param {AbortSignal} signal
 * @param {(error: unknown) => void} report gets each error, and undefined after a success
 * @param {() => Promise<Result>} read
 */
export async function persist(signal, report, read) {
  for (;;) {
    try {
      const result = await read();
      report(undefined);
      return result;
    } catch (error) {
      if (!(error instanceof Problem && (error.retryAfter > 0 || error.unreachable))) throw error;
      report(error);
      await sleep(1000 * (error.retryAfter || 1), signal);
    }
  }
}

/**
 * Sends a change, and returns the warnings in its response.
 * @param {'POST' | 'PUT' | 'PATCH' | 'DELETE'} method
 * @param {string} route
 * @param {unknown} [body]
 * @returns {Promise<string[]>}
 */
export async function change(method, route, body) {
  const response = await request(urlOf(route), { method, headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) });
  return response.status === 204 ? [] : (await response.json()).warnings;
}

/** @typedef {Self & { readOnly: boolean, hasSession: boolean }} Viewer */

/**
 * Returns who uses the console.
 * @returns {Promise<Viewer>}
 */
export async function identify() {
  const response = await request(urlOf('/access/self'));
  const { headers } = response;
  return { ...(await response.json()), readOnly: headers.get('Stela-Read-Only') === 'true', hasSession: headers.has('Stela-Session') };
}
