// Shows one order and its events, and keeps them current.

import { h, patch, show } from './dom.js';
import { count, duration, shorten } from './format.js';
import { Freshness } from './freshness.js';
import { money, outcomeOf } from './outcome.js';
import { Problem, request, sleep } from './request.js';
import { badge, notice } from './widgets.js';

/** @import { Tone } from './widgets.js' */
/** @typedef {{ minor: number, currency: string }} Money */
/**
 * @typedef {object} Order
 * @property {string} status
 * @property {string} [customerId]
 * @property {string} [reason]
 * @property {Money} [total]
 * @property {{ sku: string, quantity: number, unitPrice?: Money }[]} [lines]
 * @property {{ captured?: Money, refunded?: Money, declined?: string, refundPending?: boolean }} [payment]
 * @property {{ missing?: { sku: string, wanted: number, available: number }[] }} [stock]
 */
/** @typedef {{ type: string, source: string, time: string }} OrderEvent */

/** @type {Record<string, Tone>} */
const finalTones = { SHIPPED: 'good', REJECTED: 'bad', DECLINED: 'bad', CANCELLED: 'warn', REFUNDED: 'warn' };

const activeInterval = 400;
// A finished order still changes when its refund arrives or its data is erased.
const finishedInterval = 2000;

/**
 * @param {string} id
 * @param {Order} order
 * @param {OrderEvent[]} events
 */
function render(id, order, events) {
  const start = Date.parse(events[0]?.time ?? '');
  // The services close every failed order with a refund, also when they have charged nothing.
  const steps = events.filter((event) => order.payment?.captured || !event.type.includes('refund'));
  return [
    h('div', { class: 'row', role: 'status' }, h('code', { class: 'grow order-id' }, shorten(id)), badge(order.status.replaceAll('_', ' '), finalTones[order.status] ?? 'info')),
    h('p', { class: 'muted order-id' }, [order.customerId, order.total && money(order.total)].filter(Boolean).join(' · ')),
    h('div', { class: 'order-id' }, order.lines?.map(({ sku, quantity, unitPrice }) => h('p', {}, `${count(quantity)} × `, h('bdi', {}, shorten(sku)), unitPrice && ` at ${money(unitPrice)}`))),
    h('div', { class: 'order-id' }, outcomeOf(order)),
    h('ol', { class: 'history' }, steps.map((event) => h('li', {},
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
  const content = h('div', { class: 'stack tight' });
  const freshness = new Freshness([content]);
  show(parent, freshness.element, content);
  const erased = new AbortController();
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
  /** Reports whether the order is finished. */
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
    // Some events follow the final status, so it takes one more round without news.
    const isFinished = order.status in finalTones && events.length === lastCount;
    lastCount = events.length;
    return isFinished;
  }
  let pause = 0;
  void freshness.poll(activeInterval, AbortSignal.any([signal, erased.signal]), async () => {
    if (pause > 0) await sleep(pause, signal);
    try {
      pause = (await refresh()) ? finishedInterval - activeInterval : 0;
    } catch (error) {
      if (!(error instanceof Problem && error.status === 410)) throw error;
      show(content, notice('info', 'This order was erased.'));
      erased.abort();
    }
  });
}
