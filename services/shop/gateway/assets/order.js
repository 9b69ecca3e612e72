// Shows one order and its events, until it has reached a final status.

import { h, patch, show } from './dom.js';
import { count, duration, shorten } from './format.js';
import { Freshness } from './freshness.js';
import { Problem, request } from './request.js';
import { badge } from './widgets.js';

/** @import { Tone } from './widgets.js' */
/** @typedef {{ minor: number, currency: string }} Money */
/**
 * @typedef {object} Order
 * @property {string} status
 * @property {string} [customerId]
 * @property {string} [reason]
 * @property {Money} [total]
 * @property {{ sku: string, quantity: number, unitPrice?: Money }[]} [lines]
 * @property {{ captured?: Money, refunded?: Money }} [payment]
 * @property {{ missing?: { sku: string, wanted: number, available: number }[] }} [stock]
 */
/** @typedef {{ type: string, source: string, time: string }} OrderEvent */

/** @type {Record<string, Tone>} */
const finalTones = { SHIPPED: 'good', REJECTED: 'bad', DECLINED: 'bad', CANCELLED: 'warn', REFUNDED: 'warn' };

/** @param {Money} amount */
function money({ minor, currency }) {
  const format = new Intl.NumberFormat('en-US', { style: 'currency', currency });
  return format.format(minor / 10 ** (format.resolvedOptions().maximumFractionDigits ?? 0));
}

/**
 * Says why an order has not shipped, and what became of the money.
 * @param {Order} order
 */
function outcomeOf({ status, reason, payment, stock }) {
  const shortages = stock?.missing?.map(({ sku, wanted, available }) => `${shorten(sku)}: ${count(wanted)} ordered, ${count(available)} available`);
  const cause = shortages?.length ? `Not enough in stock (${shortages.join('; ')})` : reason === 'stock.rejected' ? 'Not enough in stock' : reason;
  const paid = payment?.captured && `${money(payment.captured)} was charged${payment.refunded ? `, and ${money(payment.refunded)} was refunded` : ''}.`;
  return [cause && `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.`, paid || (status in finalTones && status !== 'SHIPPED' && 'Nothing was charged.')].filter(Boolean).join(' ');
}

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
    h('div', { class: 'row', role: 'status' }, h('code', { class: 'grow order-id' }, shorten(id)), badge(order.status, finalTones[order.status] ?? 'info')),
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
    // Some events follow the final status, so it takes one more round without news.
    if (order.status in finalTones && events.length === lastCount) finished.abort();
    lastCount = events.length;
  }
  void freshness.poll(400, AbortSignal.any([signal, finished.signal]), refresh);
}
