// What the console keeps from users, from other sites, and in its restricted modes.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import { eventually, password } from './cluster.js';
import { event, setUp } from './setup.js';

/** @import { Tab } from './browser.js' */

const { cluster, open, siteOf } = await setUp({ secure: true });
for (const name of ['orders', 'salaries']) {
  await cluster.api('POST', '/topics', { name, partitions: 1, configs: { 'eventstore.enable': true } });
  await cluster.api('POST', `/topics/${name}/streams/ada`, [event('e1', `${name}.changed`)]);
  await cluster.api('PUT', `/groups/${name}-readers/offsets`, { topic: name, partitions: [{ partition: 0, to: 0 }] });
  await cluster.api('PUT', `/queues/${name}-workers`, { topics: [name] });
}
await cluster.stela(['queue', 'alter', 'orders-workers', '--topic', 'salaries', '--dead-letters', 'dlq.orders']);
await cluster.stela(['queue', 'receive', 'orders-workers', '--topic', 'orders', '-n', '1', '--reject']);
await cluster.api('POST', '/topics', { name: 'salaries-paid' });
await cluster.addUser('alice');
await cluster.stela(['acl', 'allow', 'alice', 'read', '--topic', 'orders']);
await cluster.stela(['acl', 'allow', 'alice', 'describe', '--group', 'orders-readers', '--group', 'orders-workers', '--topic', 'dlq.orders']);

/**
 * Sends a request with the tab's session, as a user could from the developer tools.
 * @param {Tab} tab
 * @param {string} method
 * @param {string} url
 */
function statusOf(tab, method, url) {
  return tab.page.evaluate(async ([method, url]) => (await fetch(url ?? '', { method })).status, [method, tab.site + url]);
}

/** @param {Tab} tab */
async function assertNoActions(tab) {
  assert.equal(await tab.page.getByRole('button', { name: /^(Create topic|Produce|Delete|Edit|Add partitions|Reset offsets|Redrive)/ }).count(), 0);
}

test('the login leads to the page that was asked for, and a logout ends the session', async (t) => {
  const tab = await open(t);
  await tab.visit('topic', { name: 'orders' });
  await tab.logIn('alice', 'guess');
  await tab.sees('The user name or the password is wrong.');
  await tab.logIn('alice');
  await tab.sees('{"id":"e1"}');
  const cookies = await tab.page.context().cookies();
  assert.deepEqual(cookies.map((c) => [c.httpOnly, c.secure, c.sameSite, c.path]), [[true, true, 'Strict', new URL(`${tab.site}/console`).pathname]]);
  await tab.press('Log out');
  await tab.sees('Log in to Stela');
  await tab.page.context().addCookies(cookies);
  assert.equal(await statusOf(tab, 'GET', '/console/v1/topics'), 401);
});

test('a restricted user sees and does only what the ACLs allow, on every page', async (t) => {
  const producer = cluster.kafka('payroll').producer({ transactionalId: 'salaries-run' });
  t.after(() => producer.disconnect());
  await producer.connect();
  await (await producer.transaction()).send({ topic: 'salaries-paid', messages: [{ key: 'ada', value: '1' }] });
  assert.equal((await cluster.api('GET', '/transactions')).transactions.length, 1);
  const tab = await open(t, { user: 'alice' });
  for (const [view, query, shown] of /** @type {[string, Record<string, string>, string | RegExp][]} */ ([
    ['overview', {}, 'needs the permission Describe'],
    ['topics', {}, /^orders$/],
    ['topic', { name: 'orders' }, '{"id":"e1"}'],
    ['topic', { name: 'orders', tab: 'partitions' }, 'Next offset'],
    ['topic', { name: 'orders', tab: 'configs' }, 'DescribeConfigs'],
    ['groups', {}, 'orders-readers'],
    ['group', { name: 'orders-readers' }, 'orders / 0'],
    ['queues', {}, 'orders-workers'],
    ['queue', { name: 'orders-workers' }, /^1Browse$/],
    ['streams', {}, /^ada$/],
    ['stream', { topic: 'orders', key: 'ada' }, 'orders.changed'],
    ['story', { id: 'ada' }, '1 record in 1 topic.'],
    ['queue', { name: 'orders-workers', topic: 'orders' }, 'may not Read'],
    ['services', {}, 'no services that you may see'],
    ['transactions', {}, 'No transaction is open'],
    ['access', {}, 'need the permission Describe'],
    ['access', { tab: 'audit' }, 'needs an ACL of its own'],
  ])) {
    await tab.visit(view, query);
    await tab.sees(shown);
    assert.doesNotMatch(await tab.text(), /salaries/, view);
    await assertNoActions(tab);
  }
  await tab.visit('topic', { name: 'salaries' });
  await tab.sees(/may not Describe/);
  for (const request of ['GET topics/~salaries/records', 'POST topics/~orders/records', 'DELETE topics/~orders', 'DELETE groups/~orders-readers', 'GET access/rules',
    'GET queues/~salaries-workers', 'POST queues/~orders-workers/redrive', 'DELETE queues/~orders-workers', 'DELETE topics/~orders/queues/~orders-workers/messages/~0/~0']) {
    const [method = '', route] = request.split(' ');
    assert.equal(await statusOf(tab, method, `/console/v1/${route}`), 403, request);
  }
  const administrator = await open(t, { user: 'admin' });
  await administrator.visit('access', { tab: 'audit', text: 'alice' });
  await administrator.waitFor(administrator.row(/Delete Topic orders/).getByText('denied'));
});

test('the errors of a service stay text, need Read on its topic, and go with their stream', async (t) => {
  const error = '<img class=injected src=x onerror=alert(1)> has no IBAN';
  const effect = { effect: 'call:transfer', key: 'k1' };
  /** @type {(id: string, data: unknown, more?: Record<string, string>) => unknown} */
  const internal = (id, data, more) => event(id, 'stela.call.started', { source: '/stela', data, ...more });
  await cluster.api('POST', '/topics', { name: 'payroll-checkpoints', partitions: 1, configs: { 'cleanup.policy': 'compact' } });
  const instance = { id: 'i1', service: 'payroll', state: 'stopped', topic: 'salaries', reads: { orders: [] }, parked: 7 };
  await cluster.api('POST', '/topics/payroll-checkpoints/records', [{ key: 'instance/i1', value: { instance }, headers: [{ name: 'stela-instance', value: 'i1' }] }]);
  await cluster.api('POST', '/topics/orders/streams/bea', [event('b1', 'hired', { correlationid: 'c1' })]);
  await cluster.api('POST', '/topics/salaries/streams/bea', [
    internal('b2', { changes: [{ op: 'start', ...effect, data: 'x'.repeat(5000) }, null], notes: 3 }),
    internal('b3', { notes: [{ ...effect, state: 'failing', since: new Date(), attempts: 1, error }] }),
  ]);
  await cluster.api('POST', '/topics/salaries/streams/budget', [internal('b4', { changes: [{ op: 'start', effect: 'timer:review', key: 'k2', due: '2999-01-01T00:00:00Z' }] }, { correlationid: 'c1' })]);
  await cluster.addUser('dora');
  await cluster.stela(['acl', 'allow', 'dora', 'read', '--topic', 'orders', '--topic', 'payroll-checkpoints']);
  const [administrator, dora] = [await open(t, { user: 'admin' }), await open(t, { user: 'dora' })];
  for (const tab of [administrator, dora]) await tab.visit('story', { id: 'bea' });
  await administrator.sees('call transfer started', 'payroll has no instance', /^transfer has failed since .*: <img class=injected/, /^review is due in/);
  assert.equal(await administrator.page.locator('.injected').count(), 0);
  await dora.sees('1 record in 1 topic.');
  assert.doesNotMatch(await dora.text(), /salaries|payroll|transfer|IBAN/);

  // The timer ends in another conversation.
  const action = { op: 'cancel', effect: 'timer:review', key: 'k2', operator: 'admin', reason: 'not needed' };
  await cluster.api('POST', '/topics/salaries/streams/budget', [internal('b5', { changes: [{ op: 'cancel', effect: 'timer:review', key: 'k2' }], action })]);
  await administrator.sees('timer review cancelled', 'by admin: not needed');
  await cluster.api('DELETE', '/topics/salaries/streams/bea?before=end&erase=true');
  await eventually(async () => assert.doesNotMatch(await administrator.text(), /IBAN|transfer|review is due/));
});

test('a revocation and a deleted user apply to a page that is open', async (t) => {
  await cluster.addUser('carol');
  await cluster.stela(['acl', 'allow', 'carol', 'read', '--topic', 'orders']);
  const tab = await open(t, { user: 'carol' });
  await tab.visit('topic', { name: 'orders', live: 'on' });
  await tab.sees('{"id":"e1"}');
  await cluster.stela(['acl', 'delete', 'carol', '--topic', 'orders']);
  await eventually(async () => assert.equal(await statusOf(tab, 'GET', '/console/v1/topics/~orders/records'), 403));
  await cluster.api('POST', '/topics/orders/streams/bea', [event('too-late', 'orders.changed')]);
  await tab.sees(/may not (Read|Describe)/);
  assert.doesNotMatch(await tab.text(), /too-late|"e1"/);
  await cluster.stela(['user', 'delete', 'carol']);
  await eventually(async () => assert.equal(await statusOf(tab, 'GET', '/console/v1/topics'), 401));
  // The page's own refresh may get there first, and the login form has no links.
  await tab.page.getByRole('link', { name: 'Groups', exact: true }).evaluateAll((links) => links[0] instanceof HTMLElement && links[0].click());
  await tab.sees('Log in to Stela');
});

test('a logout that fails says that the session may go on', async (t) => {
  const tab = await open(t, { user: 'alice' });
  await tab.page.route('**/console/session', (route) => route.abort());
  await tab.press('Log out');
  await tab.sees('The outcome is unknown.', 'You may still be logged in.');
});

test('a logout in another tab ends a live stream', async (t) => {
  const tab = await open(t, { user: 'alice' });
  await tab.visit('stream', { topic: 'orders', key: 'ada' });
  await tab.sees(/^live$/);
  assert.equal(await statusOf(tab, 'DELETE', '/console/session'), 204);
  await cluster.api('POST', '/topics/orders/streams/ada', [event('e2', 'orders.hidden')]);
  await tab.sees('Log in to Stela');
});

test('a page of another origin cannot use the session', async (t) => {
  const tab = await open(t, { user: 'admin' });
  // Another port of the same host is the same site, so the browser sends the cookie along.
  await tab.page.goto(`${await siteOf(cluster.url(2))}/health/live`);
  const url = `${tab.site}/console/v1/topics`;
  const [response] = await Promise.all([
    tab.page.waitForResponse(url),
    tab.page.evaluate((url) => fetch(url, { method: 'POST', mode: 'no-cors', credentials: 'include', body: '{"name":"forged"}' }).catch(() => undefined), url),
  ]);
  assert.equal(response.status(), 403);
  await assert.rejects(cluster.api('GET', '/topics/forged'), /404/);
});

test('--console=read-only and --console=off', async (t) => {
  await cluster.kill(3);
  await cluster.startNode(3, ['--console=read-only']);
  const tab = await open(t, { user: 'admin', origin: cluster.url(3) });
  await tab.visit('topic', { name: 'orders' });
  await tab.sees('read-only', '{"id":"e1"}');
  await assertNoActions(tab);
  assert.equal(await statusOf(tab, 'DELETE', '/console/v1/topics/~orders'), 403);
  await tab.visit('queue', { name: 'orders-workers' });
  await tab.sees(/^1Browse$/);
  await assertNoActions(tab);
  await cluster.kill(3);
  await cluster.startNode(3, ['--console=off']);
  for (const url of ['/', '/console', '/console/assets/main.js', '/console/v1/topics']) assert.equal((await tab.page.goto(tab.site + url))?.status(), 404, url);
});

test("the manual's customer places an order on the shop's page and sees it ship", async (t) => {
  await cluster.addUser('ada');
  const manual = readFileSync(new URL('../../docs/shop/README.md', import.meta.url), 'utf8');
  for (const [line] of manual.matchAll(/acl allow ada .*/g)) await cluster.stela(line.split(' '));
  const tab = await open(t, { origin: await cluster.startShop(), httpCredentials: { username: 'ada', password } });
  await tab.page.goto('./');
  await tab.fill({ Article: 'BOOK' });
  await tab.press('Place order');
  await tab.sees('SHIPPED', "To see the order's history", 'To see the services');
  await tab.page.goto('./?order=mistyped');
  await tab.sees('NOT SEEN YET');
});
