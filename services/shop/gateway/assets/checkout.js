// The form that places an order.

import { begin, end, unconfirmed } from './attempts.js';
import { h, patch, show } from './dom.js';
import { count } from './format.js';
import { poll, Problem, request } from './request.js';
import { errorNotice, field, form, notice, select } from './widgets.js';

const repeatWindow = 2000;
const maxQuantity = 1000;
const doubt = 'The order may have been placed. Send it again unchanged, which cannot place it twice.';
/** The labels of the fields that the API's errors name. */
const labels = new Map([['customerId', 'Customer'], ['lines[0].sku', 'Article'], ['lines[0].quantity', 'Quantity']]);

/**
 * Reports whether an error leaves no doubt about an order, so that its key is not needed again.
 * @param {unknown} error
 * @param {boolean} isRetry An earlier attempt may have placed an order that is now throttled or denied.
 */
function isVerdict(error, isRetry) {
  if (!(error instanceof Problem)) return false;
  if ([400, 410, 422].includes(error.status)) return true;
  return !isRetry && (error.kind === 'not-stored' || [401, 403, 429].includes(error.status));
}

/** @param {unknown} error */
function explain(error) {
  const [, member = '', cause] = /^(\S+): (.*)/.exec(error instanceof Problem ? error.message : '') ?? [];
  const label = labels.get(member);
  return label ? notice('bad', 'The order was not placed.', `${label}: ${cause}`) : errorNotice(error);
}

/** @param {(id: string) => void} placed */
export function checkout(placed) {
  const articles = h('datalist', { id: 'articles' });
  const customer = h('input', { value: 'ada', required: true });
  const article = h('input', { list: 'articles', required: true, autocomplete: 'off' });
  const quantity = h('input', { type: 'number', value: 1, min: 1, max: maxQuantity, required: true });
  const payment = select([['card', 'A card that works'], ['declined:card_declined', 'A card that is declined']]);
  const submit = h('button', { class: 'primary' }, 'Place order');
  const outcome = h('div');

  const lost = unconfirmed().at(-1);
  if (lost) {
    const { customerId, lines: [line], paymentMethod } = JSON.parse(lost.body);
    [customer.value, article.value, quantity.value, payment.value] = [customerId, line.sku, line.quantity, paymentMethod];
    show(outcome, notice('warn', 'This order has not been confirmed.', doubt));
  }

  // A key is also reused for a moment after a success, because an order is placed faster than a user clicks twice.
  let last = { body: '', key: '', expires: 0 };
  async function place() {
    const lines = [{ sku: article.value.trim(), quantity: Number(quantity.value) }];
    const body = JSON.stringify({ customerId: customer.value, lines, paymentMethod: payment.value });
    const isRepeat = body === last.body && performance.now() <= last.expires;
    const { key, isRetry } = begin(body, isRepeat ? last.key : undefined);
    submit.disabled = true;
    try {
      const options = { method: 'POST', body, headers: { 'Content-Type': 'application/json', 'Idempotency-Key': key } };
      /** @type {{ orderId: string }} */
      const { orderId } = await (await request('v1/orders', options, doubt)).json();
      end(body);
      last = { body, key, expires: performance.now() + repeatWindow };
      show(outcome, isRepeat && notice('info', 'This order was placed just now.', 'To order the same again, wait a moment.'));
      if (!isRepeat) placed(orderId);
    } catch (error) {
      if (isVerdict(error, isRetry || isRepeat)) end(body);
      show(outcome, explain(error));
    }
    submit.disabled = false;
  }

  /** @type {{ sku: string, available: number }[]} */
  let stock = [];
  const availability = h('small');
  /** @param {number} available */
  const stockText = (available) => (available > 0 ? `${count(available)} in stock` : 'sold out');
  function showStock() {
    patch(articles, stock.map(({ sku, available }) => h('option', { value: sku }, stockText(available))));
    const chosen = stock.find(({ sku }) => sku === article.value.trim());
    patch(availability, chosen && stockText(chosen.available));
  }
  article.oninput = showStock;

  let isFirstLook = true;
  void poll(2000, new AbortController().signal, async () => {
    stock = (await (await request('v1/stock')).json()).stock ?? [];
    if (isFirstLook) article.value ||= stock[0]?.sku ?? '';
    isFirstLook &&= stock.length === 0;
  }, (error) => {
    // A user who may order but not read the stock can still type an article.
    if (error !== undefined) stock = [];
    showStock();
  });

  const articleField = field('Article', article);
  articleField.append(availability);
  return form('card stack tight', place, field('Customer', customer), articleField, articles, field('Quantity', quantity), field('Payment', payment), submit, outcome);
}
