// Shows one order and its events, until it has reached a final status.

import { h, patch, show } from './dom.js';
import { duration, shorten } from './format.js';
import { poll, Problem, request } from './request.js';
import { badge, errorNotice } from './widgets.js';

/** @import { Tone } from './widgets.js' */
/** @typedef {{ status: string, customerId?: string, reason?: string, total?: { minor: number, currency: string } }} Order */
/** @typedef {{ type: string, source: string, time: string }} OrderEvent */

/** @type {Record<string, Tone>} */
const finalTones = { SHIPPED: 'good', REJECTED: 'bad', DECLINED: 'bad', CANCELLED: 'warn', REFUNDED: 'warn' };

/** @param {{ minor: number, currency: string }} amount */
function money({ minor, currency }) {
  const format = new Intl.NumberFormat('en-US', { style: 'currency', currency });
  return format.format(minor / 10 ** (format.resolvedOptions().maximumFractionDigits ?? 0));
}

/**
 * @param {string} id
 * @param {Order} order
 * @param {OrderEvent[]} events
 */
function render(id, order, events) {
  const start = Date.parse(events[0]?.time ?? '');
  return [
    h('div', { class: 'row', role: 'status' }, h('code', { class: 'grow order-id' }, shorten(id)), badge(order.status, finalTones[order.status] ?? 'info')),
    h('p', { class: 'muted order-id' }, [order.customerId, order.total && money(order.total), order.reason].filter(Boolean).join(' · ')),
    h('ol', { class: 'history' }, events.map((event) => h('li', {},
      h('span', { class: 'grow' }, event.type, ' ', h('small', {}, event.source)),
      h('small', { class: 'numeric' }, `+${duration(Math.max(0, Date.parse(event.time) - start))}`)))),
  ];
}

/**
 * @param {HTMLElement} parent
 * @param {string} id
 * @param {AbortSignal} signal
 */
export function watchOrder(parent, id, signal) {
  const [content, failure] = [h('div', { class: 'stack tight' }), h('div')];
  show(parent, content, failure);
  const finished = new AbortController();
  const path = `v1/orders/${encodeURIComponent(id)}`;
  let lastCount = -1;
  let historyDenied = false;
  // The history needs more permissions than the order. The page does not repeat a denied request,
  // because the audit log records each one.
  /** @returns {Promise<OrderEvent[]>} */
  async function readHistory() {
    try {
      if (!historyDenied) return await (await request(`${path}/events`, { signal })).json();
    } catch (error) {
      if (!(error instanceof Problem && error.status === 403)) throw error;
      historyDenied = true;
    }
    return [];
  }
  async function refresh() {
    /** @type {Order | undefined} */
    let order;
    try {
      order = await (await request(path, { signal })).json();
    } catch (error) {
      // The log has a new order before the read model does.
      if (!(error instanceof Problem && error.status === 404)) throw error;
    }
    const events = await readHistory();
    order ??= { status: historyDenied ? 'NOT SEEN YET' : 'SUBMITTED' };
    patch(content, render(id, order, events), historyDenied && h('p', { class: 'muted' }, "To see the order's history, you need Read on all of the services' topics."));
    show(failure);
    // Some events follow the final status, so it takes one more round without news.
    if (order.status in finalTones && events.length === lastCount) finished.abort();
    lastCount = events.length;
  }
  void poll(400, AbortSignal.any([signal, finished.signal]), refresh, (error) => show(failure, error !== undefined && errorNotice(error)));
}
