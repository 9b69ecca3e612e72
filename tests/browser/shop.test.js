// The shop's page, and the story of one of its orders in the console.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Tab } from './browser.js';
import { setUp } from './setup.js';

const { cluster, open } = await setUp({});
const origin = await cluster.startShop(['--psp-delay', '1s']);

/**
 * @param {string} orderId
 * @param {Record<string, string>} more
 */
function submit(orderId, more = {}) {
  return cluster.api('POST', '/orders', { orderId, customerId: 'ada', lines: [{ sku: 'BOOK', quantity: 1 }], ...more }, origin);
}

test('an order is placed and watched until it has shipped', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.waitFor(tab.page.locator('datalist:has(option) + label'));
  await tab.press('Place order');
  await tab.sees('order.submitted', 'SHIPPED', 'shipment.dispatched');
  const id = new URL(tab.page.url()).searchParams.get('order') ?? '';

  const story = await open(t);
  await story.visit('story', { id });
  await story.sees(/records in 7 topics/, 'mail.sent', /caused by order.placed/);
  assert.equal(await story.page.locator('.timeline b').first().innerText(), 'order.submitted');

  await tab.fill({ Payment: 'declined:card_declined' });
  await tab.press('Place order');
  await tab.sees('DECLINED', 'The card was declined. Nothing was charged.', 'order.declined');
  assert.doesNotMatch(await tab.text(), /refund|card_declined/);
  await tab.page.goBack();
  await tab.sees('SHIPPED');
});

test('a repeated click or key places one order, however fast the shop is', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.sees(/\d in stock/);
  /** @type {Set<string | undefined>} */
  const keys = new Set();
  tab.page.on('request', (request) => request.method() === 'POST' && keys.add(request.headers()['idempotency-key']));
  await tab.page.clock.install();
  await tab.page.clock.pauseAt(Date.now() + 60_000);
  await tab.press('Place order');
  await tab.page.waitForURL(/order=/);
  await tab.page.clock.runFor(150);
  await tab.press('Place order');
  await tab.sees('This order was placed just now.');
  await Promise.all([tab.page.waitForResponse('**/v1/orders'), tab.page.getByLabel('Customer').press('Enter')]);
  await tab.button('Place order').click({ trial: true });
  assert.equal(keys.size, 1);
  await tab.page.clock.runFor(3000);
  await Promise.all([tab.page.waitForResponse('**/v1/orders'), tab.press('Place order')]);
  assert.equal(keys.size, 2);
});

test('an order whose response was lost keeps its key across a reload and in a new tab', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.sees(/\d in stock/);
  await tab.page.route('**/v1/orders', async (route) => {
    await route.fetch();
    await route.abort();
  });
  const name = 'é'.repeat(128);
  for (const Customer of ['grace', name]) {
    await tab.fill({ Customer, Article: 'BOOK', Quantity: '2' });
    await Promise.all([tab.page.waitForEvent('requestfailed'), tab.press('Place order')]);
    await tab.sees('The order may have been placed.');
  }
  await tab.page.unrouteAll();
  await tab.page.reload();
  await tab.sees('This order has not been confirmed.');
  await tab.press('Place order');
  await tab.sees('SHIPPED', name, '2 × BOOK');

  const later = new Tab(await tab.page.context().newPage(), tab.site);
  await later.page.goto('./');
  await later.fill({ Customer: 'grace', Article: 'BOOK', Quantity: '2' });
  await later.press('Place order');
  await later.sees('SHIPPED');
  for (const customerId of ['grace', name]) {
    const { orders } = await cluster.api('GET', `/orders?${new URLSearchParams({ customerId })}`, undefined, origin);
    assert.equal(orders.length, 1, customerId);
  }
  await later.page.reload();
  await later.sees('SHIPPED');
  assert.doesNotMatch(await later.text(), /not been confirmed/);
});

test('a charge is shown with its refund, although the payment never counted as captured', async (t) => {
  const tab = await open(t, { origin });
  // The shop's own calls fail with this method, so it cannot learn of the charge before the cancellation.
  await submit('hasty', { paymentMethod: 'broken' });
  const { total } = await cluster.api('GET', '/orders/hasty?until=AWAITING_PAYMENT&wait=30', undefined, origin);
  const { services } = await cluster.api('GET', '/status', undefined, origin);
  const { address } = services.find((/** @type {{ service: string }} */ s) => s.service === 'psp');
  const charge = { key: 'hasty', amountMinor: total.minor, currency: total.currency, method: 'card' };
  await cluster.api('POST', '/charges', charge, `http://${address}`);
  await cluster.api('POST', '/orders/hasty/cancel', {}, origin);
  await Promise.all(['late', 'short'].map((method) => submit(method, { paymentMethod: method })));
  for (const order of ['late', 'short', 'hasty']) {
    await tab.page.goto(`./?order=${order}`);
    await tab.sees(/CANCELLED|DECLINED/);
    assert.doesNotMatch(await tab.text(), /Nothing was charged/);
    await tab.sees(/(€[\d.]+) was charged, and \1 was refunded\./, 'payment.refunded');
  }
  await tab.sees('You have asked to cancel the order.');
});

test('erased data leaves the page of a finished order', async (t) => {
  const tab = await open(t, { origin });
  await submit('private', { customerId: 'secret name' });
  await tab.page.goto('./?order=private');
  await tab.sees('SHIPPED', 'secret name', 'order.shipped', 'stock.committed');
  // Two looks at the services take longer than the round without news after which an order counts as finished.
  await tab.page.waitForResponse('**/v1/status');
  await tab.page.waitForResponse('**/v1/status');
  await cluster.api('DELETE', '/topics/order-events/streams/private?before=end&erase=true');
  await tab.sees('This order was erased.');
  assert.doesNotMatch(await tab.page.locator('main').textContent() ?? '', /secret name|SHIPPED/);
});

test('an order lists its articles, and a shortage is explained', async (t) => {
  const { stock } = await cluster.api('GET', '/stock', undefined, origin);
  const { sku, available } = stock.at(-1);
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': 'count' };
  assert.ok((await fetch(`${origin}/v1/stock/${sku}/adjust`, { method: 'POST', headers, body: JSON.stringify({ delta: 2 - available, reason: 'counted' }) })).ok);
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.fill({ Article: sku, Quantity: '2' });
  await tab.sees(/^2 in stock$/);
  await tab.press('Place order');
  await tab.sees('SHIPPED', `2 × ${sku} at`, 'sold out');
  await tab.fill({ Quantity: '1' });
  await tab.press('Place order');
  await tab.sees(`Not enough in stock (${sku}: 1 ordered, 0 available).`, 'was refunded');
});

test('each service shows its lag, and each button rebuilds its service', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  const services = ['order', 'payment', 'inventory', 'shipping', 'query', 'notification'];
  for (const service of services) await tab.waitFor(tab.row(new RegExp(`^${service}`)).getByText('0 events'));
  assert.equal(await tab.page.getByRole('button', { name: 'Rebuild' }).count(), services.length);
  for (const service of services) {
    await tab.row(new RegExp(`^${service}`)).getByRole('button', { name: 'Rebuild' }).click();
    await tab.sees(new RegExp(`Rebuilt ${service} from [1-9]`));
  }
});

test('markup stays text, and a huge value is rejected', async (t) => {
  const markup = '<img class=injected src=x onerror=alert(1)>';
  const tab = await open(t, { origin, viewport: { width: 390, height: 800 } });
  await tab.page.goto(`./?order=${encodeURIComponent(markup)}`);
  await tab.sees('no such order');
  await tab.fill({ Customer: `${markup}\u202e`, Article: markup });
  await tab.press('Place order');
  await tab.sees('REJECTED', String.raw`${markup}\u202e`);
  await tab.fill({ Customer: 'W'.repeat(10_000) });
  await tab.press('Place order');
  await tab.sees('Customer: expected 1 to 128 characters');
  assert.equal(await tab.page.locator('.injected').count(), 0);
  assert.equal(await tab.isTooWide(), false);

  // On a busy machine, Chromium stalls on an input with a million characters, so those bypass the form.
  const data = { customerId: 'W'.repeat(1_000_000), lines: [{ sku: 'BOOK', quantity: 1 }], paymentMethod: 'card' };
  const response = await tab.page.request.post('v1/orders', { data, headers: { 'Idempotency-Key': 'huge' } });
  assert.equal(response.status(), 400);
  assert.match(await response.text(), /customerId: expected/);
});

test('the page says when the shop is gone', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.sees('inventory');
  await cluster.kill('shop');
  await tab.sees('The server is not responding.', 'may be out of date');
  assert.doesNotMatch(await tab.text(), /ready/);
});
