// Says in a customer's words why an order has not shipped, and what became of the money.

import { count, shorten } from './format.js';

/** @import { Money, Order } from './order.js' */

/** The provider may use other codes too. */
const declines = new Map([
  ['card_declined', 'The card was declined'],
  ['declined', 'The card was declined'],
  ['limit_exceeded', "The total is above the card's limit"],
  ['charged_another_amount', 'The payment failed, because its amount was wrong'],
]);

/** Any other reason for a cancellation is a person's own text. */
const cancellations = new Map([
  ['customer_request', 'You have asked to cancel the order'],
  ['payment_timeout', 'The payment took too long'],
]);

/** @param {Money} amount */
export function money({ minor, currency }) {
  const format = new Intl.NumberFormat('en-US', { style: 'currency', currency });
  return format.format(minor / 10 ** (format.resolvedOptions().maximumFractionDigits ?? 0));
}

/** @param {Order} order */
export function outcomeOf(order) {
  const cause = causeOf(order);
  return [cause && `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.`, chargeOf(order)].filter(Boolean).join(' ');
}

/** @param {Order} order */
function causeOf({ status, reason = '', payment, stock }) {
  const shortages = stock?.missing?.map(({ sku, wanted, available }) => {
    return `${shorten(sku)}: ${count(wanted)} ordered, ${count(available)} available`;
  });
  if (shortages?.length) return `Not enough in stock (${shortages.join('; ')})`;
  if (reason === 'stock.rejected') return 'Not enough in stock';
  if (reason.startsWith('payment declined')) return declines.get(payment?.declined ?? '') ?? 'The payment was declined';
  // The API puts a code or a fixed phrase before a colon. A reason without one is only the type of an event.
  const detail = /: (.*)/s.exec(reason)?.[1];
  if (!detail || status === 'REJECTED') return detail;
  if (status === 'SHIPPED') return 'The parcel had left before the cancellation';
  return cancellations.get(detail) ?? `A cancellation was requested: ${detail}`;
}

/** @param {Order} order */
function chargeOf({ status, payment: { captured, refunded, refundPending } = {} }) {
  if (captured && refunded) return `${money(captured)} was charged, and ${money(refunded)} was refunded.`;
  if (captured) return `${money(captured)} was charged${refundPending ? ', and its refund is pending' : ''}.`;
  // Only the provider's response to the refund tells whether it has charged.
  if (refundPending) return 'If the card was charged, the amount will be refunded.';
  return ['REJECTED', 'DECLINED', 'CANCELLED'].includes(status) && 'Nothing was charged.';
}
