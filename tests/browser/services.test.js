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
async function order(orderId, customerId = 'ada') {
  const { stock: [{ sku }] } = await cluster.api('GET', '/stock', undefined, shop);
  await post(`${shop}/v1/orders`, { orderId, customerId, lines: [{ sku, quantity: 1 }] });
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

/**
 * Waits for a row of a service's page.
 * @param {Tab} tab
 * @param {string} list
 * @param {string} stream to whose story the row links
 * @param {(string | RegExp)[]} texts
 */
async function seesRow(tab, list, stream, texts) {
  const has = tab.page.locator(`a[href$="story?id=${stream}"]`);
  const row = tab.page.getByRole('region', { name: list }).getByRole('listitem').filter({ has });
  for (const text of texts) await tab.waitFor(row.getByText(text));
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
  await cluster.api('POST', '/topics/payment-events/streams/o3', [event('e1', 'payment.insured', { source: '/services/payment', time: new Date().toISOString() })]);
  await story.sees('payment has parked payment.insured, with the key o3', 'this release does not know payment.insured');
  await order('o3');
  await story.sees(/^payment has parked .*order.placed/);
  await services.sees('payment has 2 parked events.', 'Key o3: this release does not know payment.insured');
  const service = await open(t);
  await service.visit('service', { name: 'payment' });
  await seesRow(service, 'Parked inputs', 'o3', [
    'this release does not know payment.insured', /^PROGRAM parked replay/, /^PROGRAM parked drop --topic payment-events --partition \d --offset \d+ /,
  ]);
  for (const service of ['order', 'inventory', 'shipping', 'query', 'payment']) await cluster.shop(['parked', 'drop', service, '--key', 'o3']);
  await seesEnd(story, services);
});

test('the handler of a timer fails', async (t) => {
  const [story, services] = await watch(t, 'o4');
  await post(`${reminders}/reminders/o4/place`);
  await story.sees(/^remind has failed since .*: the template is missing/);
  await services.sees('reminders has 1 failing timer.');
  const service = await open(t);
  await service.visit('service', { name: 'reminders' });
  await seesRow(service, 'Timers', 'o4', [/the template is missing/, /^PROGRAM timers move/, /^PROGRAM timers cancel --stream o4/]);
  await post(`${reminders}/reminders/other/repair`);
  await seesEnd(story, services, /^reminded$/);
  await story.sees('timer remind fired');
});

test('a busy service shows the lag that it reports, and waits for none of its own events', async (t) => {
  const [story, services] = await watch(t, 'o5');
  // The offsets of a busy service's group are always behind.
  await services.page.route('**/v1/groups', async (route) => {
    const { groups } = await (await route.fetch()).json();
    await route.fulfill({ json: { groups: groups.map((/** @type {object} */ group) => ({ ...group, lag: 177 })) } });
  });
  await story.sees(/No record/);
  await story.page.evaluate(() => new MutationObserver(() => {
    if (document.body.innerText.includes('order has yet to handle order.')) document.title = 'wrong';
  }).observe(document.body, { subtree: true, childList: true, characterData: true }));
  await order('o5');
  await seesEnd(story, services);
  assert.notEqual(await story.page.title(), 'wrong');
  await services.waitFor(services.row(/^order/).getByText('caught up'));
  assert.doesNotMatch(await services.text(), /\b177\b/);
});

test('a mail is not sent', async (t) => {
  const [story, service] = await watch(t, 'o6');
  await order('o6', 'bounce');
  await story.sees('order.shipped', /^mail has failed since .*no mailbox/);
  assert.doesNotMatch(await story.text(), /Nothing is pending/);
  await service.follow('notification');
  await seesRow(service, 'Failing calls', 'o6', [/no mailbox/, /^PROGRAM calls retry --stream o6 --key/, /^PROGRAM calls give-up --stream o6/]);
  await cluster.shop(['mail', 'mode', 'ok']);
  await cluster.shop(['calls', 'retry', '--stream', 'o6', '--reason', 'she has a mailbox now', '--yes']).catch(() => undefined); // The mail may be faster.
  await story.sees('confirmation.sent', 'Nothing is pending');
  await service.sees('The instances report no failing call.');
});

test('a refund is given up', async (t) => {
  const [story, service] = await watch(t, 'o7');
  await cluster.kill('psp');
  await order('o7');
  await service.follow('order');
  await seesRow(service, 'Timers', 'o7', ['unpaid', /^in 1[45] min/]);
  const giveUp = () => cluster.shop(['calls', 'give-up', 'payment', '--stream', 'o7', '--reason', 'the provider is gone', '--yes']);
  await giveUp();
  await story.sees('payment.refund_requested');
  await giveUp();
  await story.sees(/^psp was given up, because an operator decided so/, /refused to go on: refund_given_up/);
  assert.doesNotMatch(await story.text(), /Nothing is pending/);
  await service.visit('service', { name: 'payment' });
  await seesRow(service, 'Rejected inputs', 'o7', ['refund_given_up']);
});
