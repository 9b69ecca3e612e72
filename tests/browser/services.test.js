// The page of services, and stories that name what an order waits for. No test reloads a story.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

/** @import { TestContext } from 'node:test' */
/** @import { Tab } from './browser.js' */

const { cluster, open } = await setUp({});
const [shop, reminders] = await Promise.all([
  cluster.startShop(['--role', 'gateway,order,inventory,shipping,query,notification,mail']),
  cluster.startService('reminders'), cluster.startRole('psp'), cluster.startRole('payment'),
]);

/**
 * @param {string} url
 * @param {unknown} body
 */
async function post(url, body = {}) {
  const response = await fetch(url, { method: 'POST', headers: { 'Content-Type': 'application/json', 'Idempotency-Key': crypto.randomUUID() }, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.text());
}

/** @param {string} orderId */
async function order(orderId) {
  const { stock: [{ sku }] } = await cluster.api('GET', '/stock', undefined, shop);
  await post(`${shop}/v1/orders`, { orderId, customerId: 'ada', lines: [{ sku, quantity: 1 }] });
}

/**
 * Opens a story and the page of services.
 * @param {TestContext} t
 * @param {string} id
 * @returns {Promise<[Tab, Tab]>}
 */
async function watch(t, id) {
  const [story, services] = [await open(t), await open(t)];
  await Promise.all([story.visit('story', { id }), services.visit('services')]);
  return [story, services];
}

/**
 * Waits until a story has ended with an event, and no service has a problem.
 * @param {Tab} story
 * @param {Tab} services
 * @param {RegExp} last
 */
async function seesEnd(story, services, last = /^order.shipped$/) {
  await story.sees(last, 'Nothing is pending');
  await eventually(async () => assert.equal(await services.page.getByRole('alert').count(), 0));
}

test('the page of services reads no earlier checkpoints', async (t) => {
  const services = await open(t);
  /** @type {string[]} */
  const reads = [];
  services.page.on('request', (request) => reads.push(request.url()));
  await services.visit('services');
  await services.waitFor(services.row(/^payment/).getByText('1 ready'));
  assert.ok(reads.some((url) => url.includes('payment-checkpoints/records')));
  assert.deepEqual(reads.filter((url) => url.includes('text=checkpoint')), []);
});

test('a service is stopped', async (t) => {
  const [story, services] = await watch(t, 'o1');
  await services.waitFor(services.row(/^payment/).getByText('1 ready'));
  await cluster.kill('payment');
  await order('o1');
  await story.sees('payment has no instance', 'It has yet to handle order.placed.', 'timer unpaid set', /^unpaid is due in 15 min/);
  await services.sees('payment has no instance');
  await services.waitFor(services.row(/^payment/).getByRole('link', { name: /^[1-9]$/ }));
  await services.waitFor(services.row(/^order/).getByText('caught up'));
  await cluster.startRole('payment');
  await seesEnd(story, services);
  await story.sees('call psp started', 'call psp ended', 'timer unpaid cancelled');
});

test('its provider is stopped', async (t) => {
  const [story, services] = await watch(t, 'o2');
  await cluster.kill('psp');
  await order('o2');
  await story.sees(/^psp has failed since [\d:]{8} .*connection refused/, /calls retry --stream o2 --key \S+ --reason TEXT --service 127/);
  await services.sees('payment has 1 failing call.');
  await cluster.startRole('psp');
  await seesEnd(story, services);
});

test('an event is parked', async (t) => {
  const [story, services] = await watch(t, 'o3');
  await cluster.api('POST', '/topics/payment-events/streams/o3', [event('e1', 'payment.insured', { source: '/services/payment' })]);
  await story.sees('payment has parked payment.insured');
  await order('o3');
  await story.sees(/^payment has parked .*order.placed/);
  await services.sees('payment has 2 parked events.');
  for (const service of ['order', 'inventory', 'shipping', 'query', 'payment']) await cluster.shop(['parked', 'drop', service, '--key', 'o3']);
  await seesEnd(story, services);
});

test('the handler of a timer fails', async (t) => {
  const [story, services] = await watch(t, 'o4');
  await post(`${reminders}/reminders/o4/place`);
  await story.sees(/^remind has failed since .*: the template is missing/);
  await services.sees('reminders has 1 failing timer.');
  await post(`${reminders}/reminders/other/repair`);
  await seesEnd(story, services, /^reminded$/);
  await story.sees('timer remind fired');
});
