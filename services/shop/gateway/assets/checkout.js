// The form that places an order.

import { h, patch, show } from './dom.js';
import { count } from './format.js';
import { poll, request } from './request.js';
import { errorNotice, field, form, notice, select } from './widgets.js';

const repeatWindow = 2000;

// crypto.randomUUID exists only on pages that are served over TLS or from this machine.
function randomKey() {
  return [...crypto.getRandomValues(new Uint32Array(4))].map((n) => n.toString(36)).join('-');
}

/** @param {(id: string) => void} placed */
export function checkout(placed) {
  const articles = h('datalist', { id: 'articles' });
  const customer = h('input', { value: 'ada', required: true });
  const article = h('input', { list: 'articles', required: true, autocomplete: 'off' });
  const quantity = h('input', { type: 'number', value: 1, min: 1, required: true });
  const payment = select([['card', 'A card that works'], ['declined:card_declined', 'A card that is declined']]);
  const submit = h('button', { class: 'primary' }, 'Place order');
  const outcome = h('div');

  // Sending the same order again reuses its key, so it is placed once. That holds after any error, and
  // for a moment after a success, because an order is placed faster than a user clicks twice.
  let attempt = { body: '', key: '', expires: 0 };
  async function place() {
    const lines = [{ sku: article.value.trim(), quantity: Number(quantity.value) }];
    const body = JSON.stringify({ customerId: customer.value, lines, paymentMethod: payment.value });
    if (body !== attempt.body || performance.now() > attempt.expires) attempt = { body, key: randomKey(), expires: Infinity };
    const isRepeat = attempt.expires < Infinity;
    submit.disabled = true;
    try {
      const options = { method: 'POST', body, headers: { 'Content-Type': 'application/json', 'Idempotency-Key': attempt.key } };
      const response = await request('v1/orders', options, 'The order may have been placed. Send it again unchanged, which cannot place it twice.');
      /** @type {{ orderId: string }} */
      const { orderId } = await response.json();
      attempt.expires = performance.now() + repeatWindow;
      show(outcome, isRepeat && notice('info', 'This order was placed just now.', 'To order the same again, wait a moment.'));
      if (!isRepeat) placed(orderId);
    } catch (error) {
      attempt.expires = Infinity;
      show(outcome, errorNotice(error));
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
