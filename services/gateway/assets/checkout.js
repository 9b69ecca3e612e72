// The form that places an order.

import { h, show } from './dom.js';
import { count } from './format.js';
import { request } from './request.js';
import { errorNotice, field, form, select } from './widgets.js';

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
  const failure = h('div');

  // Sending the same order again after an error reuses its key, so it is placed once.
  let attempt = { body: '', key: '' };
  async function place() {
    const lines = [{ sku: article.value, quantity: Number(quantity.value) }];
    const body = JSON.stringify({ customerId: customer.value, lines, paymentMethod: payment.value });
    if (body !== attempt.body) attempt = { body, key: randomKey() };
    submit.disabled = true;
    try {
      const response = await request('v1/orders', { method: 'POST', body, headers: { 'Content-Type': 'application/json', 'Idempotency-Key': attempt.key } });
      /** @type {{ orderId: string }} */
      const { orderId } = await response.json();
      attempt = { body: '', key: '' };
      show(failure);
      placed(orderId);
    } catch (error) {
      show(failure, errorNotice(error));
    }
    submit.disabled = false;
  }

  async function suggestArticles() {
    /** @type {{ stock: { sku: string, available: number }[] | null }} */
    const { stock } = await (await request('v1/stock')).json();
    show(articles, (stock ?? []).map(({ sku, available }) => h('option', { value: sku }, `${count(available)} in stock`)));
    article.value ||= stock?.[0]?.sku ?? '';
  }
  // Whoever may order but not read the stock can still type an article.
  suggestArticles().catch(() => undefined);

  return form('card stack tight', place,
    field('Customer', customer), field('Article', article), articles, field('Quantity', quantity), field('Payment', payment), failure, submit);
}
