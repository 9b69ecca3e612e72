// Remembers the idempotency key of each order whose outcome is unknown. The keys are in the browser's storage, because
// a customer who gets no response reloads the page or opens it again, and a new key would charge twice.

/** @typedef {{ body: string, key: string, sentAt: number }} Attempt */

// After this time, the same articles count as a new order.
const lifetime = 24 * 3_600_000;
// A proxy may serve several shops below one origin.
const item = `unconfirmed orders at ${location.pathname}`;

/** Returns the orders that were sent without a verdict, the oldest first. */
export function unconfirmed() {
  /** @type {Attempt[]} */
  const all = JSON.parse(localStorage.getItem(item) ?? '[]');
  return all.filter(({ sentAt }) => Date.now() - sentAt < lifetime);
}

/**
 * Notes that an order is about to be sent, and returns its key.
 * @param {string} body
 * @param {string} proposed is the key unless the order has one
 */
export function begin(body, proposed = randomKey()) {
  const earlier = unconfirmed().find((attempt) => attempt.body === body);
  const key = earlier?.key ?? proposed;
  localStorage.setItem(item, JSON.stringify([...others(body), { body, key, sentAt: Date.now() }]));
  return { key, isRetry: earlier !== undefined };
}

/**
 * Forgets an order that has its verdict.
 * @param {string} body
 */
export function end(body) {
  localStorage.setItem(item, JSON.stringify(others(body)));
}

/** @param {string} body */
function others(body) {
  return unconfirmed().filter((attempt) => attempt.body !== body);
}

// crypto.randomUUID exists only on pages that are served over TLS or from this machine.
function randomKey() {
  return [...crypto.getRandomValues(new Uint32Array(4))].map((n) => n.toString(36)).join('-');
}
