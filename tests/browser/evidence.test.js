// Good news needs evidence: a page says what it has checked, and shows the rest as unknown.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

/** @import { Tab } from './browser.js' */

const { cluster, open } = await setUp({ secure: true });
const shop = await cluster.startShop();
await cluster.addUser('alice');

const admin = { user: 'admin' };
const phone = { viewport: { width: 390, height: 800 } };
const markup = `"'><img class=injected src=x onerror=alert(1)>$(id)`;
const hostile = `${markup}\x07\u202e/../?#%`;
const shown = String.raw`${markup}\u0007\u202e/../?#%`;

/**
 * @param {Tab} tab
 * @param {RegExp} text
 */
async function lacks(tab, text) {
  assert.doesNotMatch(await tab.text(), text);
}

/** @param {Tab} tab */
async function assertHarmless(tab) {
  await tab.sees(shown);
  assert.equal(await tab.page.locator('.injected').count(), 0);
  assert.equal(await tab.isTooWide(), false);
}

/**
 * @param {Tab} tab
 * @param {string} name of a section
 */
function region(tab, name) {
  return tab.page.getByRole('region', { name, exact: true });
}

/** @param {string} name of a topic that gets three records */
async function fill(name) {
  await cluster.api('POST', '/topics', { name, partitions: 1 });
  await cluster.api('POST', `/topics/${name}/records`, [{ value: 1 }, { value: 2 }, { value: 3 }]);
}

/** @type {(group: string, topic: string, to: number) => Promise<unknown>} */
const commit = (group, topic, to) => cluster.api('PUT', `/groups/${group}/offsets`, { topic, partitions: [{ partition: 0, to }] });

test('a stopped group that has never committed is not caught up, and can be reset', async (t) => {
  await fill('jobs');
  const consumer = cluster.kafka('worker').consumer({ groupId: 'newcomers', maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'jobs' });
  await consumer.run({ autoCommit: false, eachMessage: () => Promise.resolve() });
  await consumer.disconnect();
  const tab = await open(t, admin);
  await tab.visit('groups');
  await tab.waitFor(tab.row('newcomers').getByText('unknown: no offset'));
  await tab.follow('newcomers');
  await tab.sees('The group has no offsets', 'unknown: no offset');
  await lacks(tab, /caught up/);
  await tab.press('Reset offsets');
  await tab.fill({ Topic: 'jobs' });
  await tab.sees(/start with 3 records to read/);
  await tab.confirm('newcomers', 'Reset offsets');
  await tab.sees('The offsets are reset.', 'jobs / 0');
});

test('a group or a queue whose topics are hidden is not caught up', async (t) => {
  for (const topic of ['salaries', 'menus']) await fill(topic);
  await commit('payroll', 'salaries', 0);
  await commit('payroll-and-menus', 'salaries', 0);
  await commit('payroll-and-menus', 'menus', 3);
  await cluster.api('PUT', '/queues/payroll-workers', { topics: ['salaries'] });
  await cluster.stela(['acl', 'allow', 'alice', 'describe', '--group', 'payroll*', '--topic', 'menus']);
  const tab = await open(t, { user: 'alice' });
  await tab.visit('groups');
  await eventually(async () => assert.equal(await tab.page.getByText('unknown: hidden topics').count(), 2), 30_000);
  await lacks(tab, /caught up|salaries/);
  for (const [view, name] of /** @type {const} */ ([['group', 'payroll'], ['queue', 'payroll-workers']])) {
    await tab.visit(view, { name });
    await tab.sees('unknown: hidden topics');
    await lacks(tab, /caught up|salaries/);
  }
});

test('a group whose unread records were removed is not caught up', async (t) => {
  await fill('clicks');
  await commit('sleepers', 'clicks', 1);
  const kafka = cluster.kafka('janitor').admin();
  t.after(() => kafka.disconnect());
  await kafka.connect();
  await kafka.fetchTopicOffsets('clicks'); // The deletion needs the metadata.
  await kafka.deleteTopicRecords({ topic: 'clicks', partitions: [{ partition: 0, offset: '3' }] });
  const tab = await open(t, admin);
  await tab.visit('groups');
  await tab.waitFor(tab.row('sleepers').getByText('up to 2 records removed unread'));
  await tab.follow('sleepers');
  await tab.sees('Up to 2 records left the log before the group had read them.');
  await lacks(tab, /caught up/);
});

test('a phone shows that a group is stuck', async (t) => {
  await cluster.api('POST', '/topics', { name: 'old', partitions: 1 });
  await cluster.api('POST', '/topics/old/records', [{ value: 1, time: new Date(Date.now() - 60_000).toISOString() }]);
  await commit('crashers', 'old', 0);
  const tab = await open(t, { ...admin, ...phone });
  await tab.visit('groups');
  await tab.waitFor(tab.row('crashers').getByText('stuck').filter({ visible: true }));
  assert.equal(await tab.isTooWide(), false);
});

test('the reset dialog drops an error that is outdated', async (t) => {
  await fill('notes');
  await commit('readers', 'notes', 3);
  const tab = await open(t, admin);
  await tab.visit('group', { name: 'readers' });
  await tab.press('Reset offsets');
  await tab.page.route('**/offsets', (route) => commit('readers', 'notes', 2).then(() => route.continue()), { times: 1 });
  await tab.confirm('readers', 'Reset offsets');
  await tab.sees(/preview the reset again/);
  await tab.fill({ 'Reset to': 'latest' });
  await tab.sees('The group will skip 1 record.');
  await lacks(tab, /preview the reset again/);

  // A consumer joins after the last preview, and leaves again.
  const consumer = cluster.kafka('reader').consumer({ groupId: 'readers', maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'notes' });
  const join = () => consumer.run({ autoCommit: false, eachMessage: () => Promise.resolve() });
  await tab.page.route('**/offsets', (route) => join().then(() => route.continue()), { times: 1 });
  await tab.press('Reset offsets');
  await tab.sees(/stop its consumers first\./, 'The group has members.');
  await consumer.disconnect();
  await eventually(() => lacks(tab, /stop its consumers first/i), 30_000);
});

test('a restricted user sees that a transaction holds back her topic', async (t) => {
  await cluster.api('POST', '/topics', { name: 'transfers', partitions: 1 });
  await cluster.stela(['acl', 'allow', 'alice', 'read', '--topic', 'transfers']);
  const producer = cluster.kafka('bank').producer({ transactionalId: 'secret-run' });
  t.after(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'transfers', messages: [{ value: 'debit' }] });
  const tab = await open(t, { user: 'alice' });
  await tab.visit('transactions');
  await tab.sees('Transactions that you may not see hold back', '1 record from offset 0');
  await lacks(tab, /No transaction is open|secret-run/);
  await transaction.abort();
  await tab.sees('No transaction is open in the topics that you may see');
});

test('a rejected order shows its reason to those who may read it, until it is erased', async (t) => {
  await cluster.api('POST', '/topics/order-events/records', [{ key: hostile, value: { orderId: 'r1', total: 5, status: 'secretStatus' } }]);
  const [story, service] = [await open(t, admin), await open(t, { ...admin, ...phone })];
  await story.visit('story', { id: hostile });
  await story.sees(/^order has rejected/, /secretStatus/i);
  await lacks(story, /Nothing is pending/);
  await service.visit('service', { name: 'order' });
  await service.waitFor(region(service, 'Rejected inputs').getByText(/secretStatus/i));
  await assertHarmless(service);

  await cluster.stela(['acl', 'allow', 'alice', 'read', '--topic', 'order-checkpoints']);
  const restricted = await open(t, { user: 'alice' });
  await restricted.visit('service', { name: 'order' });
  await restricted.sees('The reason is unknown: you may not read order-events', 'unknown key');
  await lacks(restricted, /secretStatus|injected/i);
  const checkpoints = await cluster.api('GET', '/topics/order-checkpoints/records?limit=10000');
  assert.doesNotMatch(JSON.stringify(checkpoints), /secretStatus|injected/i);

  await cluster.api('DELETE', `/topics/order-events/streams/${encodeURIComponent(hostile)}?before=end&erase=true`);
  for (const tab of [story, service]) await eventually(() => lacks(tab, /secretStatus/i), 30_000);
});

test('a story gives no all-clear to a user who may not read all topics', async (t) => {
  const { stock: [{ sku }] } = await cluster.api('GET', '/stock', undefined, shop);
  await cluster.api('POST', '/orders', { orderId: 's1', customerId: 'ada', lines: [{ sku, quantity: 1 }] }, shop);
  const all = await open(t, admin);
  await all.visit('story', { id: 's1' });
  await all.sees('confirmation.sent', 'Nothing is pending', /inputs of inventory, notification, order, payment, query, shipping/);
  await cluster.stela(['acl', 'allow', 'alice', 'read', '--topic', 'order-events', '--topic', 'order-checkpoints']);
  const tab = await open(t, { user: 'alice' });
  await tab.visit('story', { id: 's1' });
  await tab.sees('order.shipped', 'A service may be missing here');
  await lacks(tab, /Nothing is pending/);

  await cluster.api('PUT', '/queues/archivists', { topics: ['order-events'], from: 'earliest' });
  await all.sees('The queue archivists has a backlog');
  await lacks(all, /Nothing is pending/);
});

/**
 * Writes the status of an instance, as version 0.8 does unless it gets a listing.
 * @param {string} topic
 * @param {Record<string, unknown>} status
 * @param {Record<string, unknown>} [listing]
 */
async function announce(topic, status, listing) {
  await cluster.api('POST', '/topics', { name: topic, partitions: 1, configs: { 'cleanup.policy': 'compact' } });
  const instance = { id: 'a', state: 'ready', partitions: [0], ...status, ...(listing && { listing: 0 }) };
  await cluster.api('POST', `/topics/${topic}/records`, [
    ...(listing ? [{ key: 'listing/a', value: { listing } }] : []),
    { key: 'instance/a', value: { instance }, headers: [{ name: 'stela-instance', value: 'a' }] },
  ]);
}

test('what an instance of version 0.8 does not report is unknown', async (t) => {
  await cluster.api('POST', '/topics', { name: 'loans', partitions: 1, configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics/loans/streams/loan-7', [event('e1', 'loan.granted')]);
  const tab = await open(t, admin);
  const parked = [{ topic: 'loans', partition: 0, offset: 0 }];
  await announce('lender-checkpoints', { service: 'lender', topic: 'loans', failingCalls: 2, parkedEvents: 1, parked });
  await tab.visit('service', { name: 'lender' });
  await tab.waitFor(region(tab, 'Parked inputs').getByRole('link', { name: 'loan-7' }));
  await tab.sees('The reason is unknown: no instance reports it.', 'PROGRAM calls --state failing');
  for (const name of ['Failing calls', 'Rejected inputs', 'Timers']) await tab.waitFor(region(tab, name).getByText(/is unknown/));
  await lacks(tab, /caught up|report no|rejected no/);
});

test('a read model whose views may be outdated is not shown as caught up', async (t) => {
  const tab = await open(t, admin);
  await cluster.api('POST', '/topics', { name: 'rents', partitions: 1, configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics/rents/streams/flat-2', [event('e1', 'rent.paid')]);
  const position = { reads: { rents: [] }, offsets: { rents: [1] }, lag: 0, lagMs: 0 };
  for (const [flag, headline] of Object.entries({
    waitsForDatabase: 'an instance that waits for its database',
    viewsFrozen: 'views that no instance is known to keep current',
    cannotTakeOver: 'a version that cannot take over the views',
  })) {
    const service = flag.toLowerCase();
    const state = flag === 'viewsFrozen' ? 'ready' : 'catching-up';
    await announce(`${service}-checkpoints`, { service, state, ...position, [flag]: true }, {});
    await tab.visit('service', { name: service });
    await tab.sees(`The service has ${headline}.`);
    await lacks(tab, /caught up|keeping up/);
    await tab.visit('story', { id: 'flat-2' });
    await tab.sees(new RegExp(`${service} has ${headline}`));
    await lacks(tab, /Nothing is pending/);
  }
});

test('the page of a service is harmless with hostile names, and so are its commands', async (t) => {
  await cluster.api('POST', '/topics', { name: 'forged', partitions: 1, configs: { 'eventstore.enable': true } });
  await cluster.api('POST', `/topics/forged/streams/${encodeURIComponent(hostile)}`, [event('e1', markup)]);
  const tab = await open(t, { ...admin, ...phone });
  const item = { topic: 'forged', partition: 0, offset: 0, name: hostile, key: hostile, state: hostile, at: hostile };
  const wrong = [{ ...item, topic: hostile }, { ...item, partition: 9 }, { ...item, offset: -1.5 }, { ...item, cause: hostile }, 7];
  const status = { service: hostile, topic: 'forged', host: hostile, address: hostile, failingCalls: 1, parkedInputs: 1 };
  await announce('forged-checkpoints', status, { calls: [item], timers: [item], parked: [item, ...wrong], rejected: wrong });
  await tab.visit('services');
  await assertHarmless(tab);
  await tab.follow(shown);
  await tab.waitFor(region(tab, 'Timers').getByRole('link', { name: shown }));
  await assertHarmless(tab);
  const command = await region(tab, 'Failing calls').locator('pre').first().innerText();
  const words = execFileSync('bash', ['-c', `PROGRAM() { printf '%s\\n' "$@"; }; ${command}`], { encoding: 'utf8' });
  assert.deepEqual(words.trimEnd().split('\n'), ['calls', 'retry', '--stream', hostile, '--key', hostile, '--reason', 'TEXT', '--service', hostile]);
});
