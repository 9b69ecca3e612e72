// Markup, control characters and 1 MB values in every field that users control.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { event, setUp } from './setup.js';

/** @import { Tab } from './browser.js' */

const { cluster, open } = await setUp({ secure: true });

const markup = `"'><img class=injected src=x onerror=alert(1)></script><b class=injected>{{7*7}}`;
const hostile = `${markup}\x07\x1b[31m\u202e/../?#%`;
const shown = String.raw`${markup}\u0007\u001b[31m\u202e/../?#%`;
const huge = `${hostile}${'W'.repeat(1_000_000)}`;
// Kafka's protocol limits names to 32 kB, and the node limits some of them further.
const long = `${hostile}${'W'.repeat(150)}`;
const encoded = encodeURIComponent;

/**
 * Checks that a page shows the text as text, and that it has not broken the layout, on a phone either.
 * @param {Tab} tab
 */
async function assertHarmless(tab, text = shown) {
  await tab.sees(text);
  assert.equal(await tab.page.locator('.injected').count(), 0);
  // eslint-disable-next-line no-control-regex
  assert.doesNotMatch(`${await tab.text()} ${await tab.page.title()}`, /[\x07\x1b\u202e]/);
  for (const width of [390, 1280]) {
    await tab.page.setViewportSize({ width, height: 800 });
    assert.equal(await tab.isTooWide(), false, `${tab.page.url().slice(0, 80)} is wider than ${width}`);
  }
}

test('keys, values and headers', async (t) => {
  await cluster.api('POST', '/topics', { name: 'x'.repeat(249), partitions: 1 });
  const name = 'x'.repeat(249);
  const records = [
    { key: hostile, value: hostile, headers: [{ name: hostile, value: hostile }] },
    { key: hostile, value: JSON.stringify({ [markup]: markup, deep: JSON.parse(`${'['.repeat(500)}${']'.repeat(500)}`) }) },
    { key: huge, value: 'a huge key' },
    { key: hostile, value: huge },
    { key: hostile, value: 'a huge header name', headers: [{ name: huge, value: null }] },
    { key: hostile, value: 'a huge header', headers: [{ name: 'ce_type', value: huge }] },
    { key: hostile, valueBase64: Buffer.alloc(1_000_000, 0xff).toString('base64') },
  ];
  for (const record of records) await cluster.api('POST', `/topics/${name}/records`, [record]);
  const tab = await open(t, { user: 'admin' });
  await tab.follow('Topics');
  await assertHarmless(tab, 'xxxxxxxx');
  for (const [view, query, count] of /** @type {[string, Record<string, string>, number][]} */ ([['topic', { name, text: markup }, 7], ['story', { id: hostile }, 6]])) {
    await tab.visit(view, query);
    await tab.sees(new RegExp(`${count} (matches|records) in`));
    for (const row of await tab.page.locator('.record').all()) {
      await row.locator('summary').click();
      await row.getByRole('link', { name: 'Link to this record' }).waitFor();
    }
    await assertHarmless(tab);
  }
  await tab.press('Show all');
  await tab.sees(/W{1000}$/);
  await assertHarmless(tab);
});

test('what is typed into forms', async (t) => {
  await cluster.api('POST', '/topics', { name: 'typed' });
  const tab = await open(t);
  await tab.visit('topics');
  await tab.logIn(markup, 'guess');
  await assertHarmless(tab, 'the password is wrong');
  await tab.logIn('admin');
  for (const text of [hostile, huge]) {
    await tab.visit('topics');
    await tab.press('Create topic');
    await tab.fill({ Name: text, Configs: `${text}=${text}` });
    await tab.press('Create');
    await tab.waitFor(tab.page.getByRole('alert'));
    await assertHarmless(tab, 'Create a topic');

    await tab.visit('topic', { name: 'typed' });
    await tab.press('Produce');
    await tab.fill({ Key: hostile, Value: text, Headers: `h=${hostile}` });
    await tab.press('Produce');
    await tab.sees('The record is stored');
    await assertHarmless(tab);
    await tab.fill({ Text: text, 'Jump to': text });
    await tab.press('Search');
    await assertHarmless(tab, text === huge ? 'A search has at most' : 'is not a time');

    await tab.visit('topic', { name: 'typed', tab: 'configs' });
    await tab.fill({ 'Filter configs': text });
    await assertHarmless(tab, 'Nothing matches');
    await tab.fill({ 'Filter configs': '' });
    await tab.press('Edit max.message.bytes');
    await tab.fill({ Value: text });
    if (text === huge) await tab.press('Save'); // The preview rejects a shorter one.
    await assertHarmless(tab, 'Invalid config');
  }
  const { records } = await cluster.api('GET', '/topics/typed/records');
  assert.ok(records[0].value === hostile && records[1].value === huge, 'the values were stored as they were typed');
  for (const view of ['topic', 'group', 'queue', 'stream', 'streams', 'story', 'access']) {
    const names = ['name', 'topic', 'key', 'id', 'prefix', 'principal', 'operation'];
    await tab.visit(view, { tab: 'check', ...Object.fromEntries(names.map((name) => [name, hostile])) });
    await tab.waitFor(tab.page.locator('[role=alert], [role=status], .empty'));
    await assertHarmless(tab, 'Stela');
  }
});

test('streams and their events', async (t) => {
  await cluster.api('POST', '/topics', { name: 'ledger', partitions: 1, configs: { 'eventstore.enable': true } });
  for (const key of [long, '..']) {
    const headers = Object.entries({ ce_specversion: '1.0', ce_id: key, ce_type: long, ce_source: long, ce_subject: long }).map(([name, value]) => ({ name, value }));
    await cluster.api('POST', '/topics/ledger/records', [{ key, value: JSON.stringify(markup), headers }]);
  }
  const tab = await open(t, { user: 'admin' });
  await tab.follow('Streams');
  await assertHarmless(tab);
  await tab.follow('..');
  await tab.sees('version 0');
  await tab.page.goBack();
  await tab.follow(/injected/);
  await tab.sees(/^live$/);
  await cluster.api('POST', `/topics/ledger/streams/${encoded(long)}`, [event(markup, markup, { data: huge })]);
  await tab.expand('version 1');
  await tab.expand('version 0');
  await tab.sees('1 MB');
  await assertHarmless(tab);
});

test('queues', async (t) => {
  const [name, topic, letters] = [`q${long}`, 'q'.repeat(249), `dlq.${'q'.repeat(245)}`];
  await cluster.api('POST', '/topics', { name: topic, partitions: 1 });
  await cluster.api('POST', `/topics/${topic}/records`, [{ value: hostile }]);
  await cluster.stela(['queue', 'create', name, '--topic', topic, '--dead-letters', letters]);
  await cluster.stela(['queue', 'receive', name, '-n', '1', '--reject']);
  const tab = await open(t, { user: 'admin' });
  await tab.follow('Queues');
  await assertHarmless(tab);
  await tab.follow(/injected/);
  await tab.follow('Dead letters and their errors');
  await tab.press('Discard');
  await assertHarmless(tab);
  await tab.press('Keep it');
  await tab.page.goBack();
  await tab.sees('share.delivery.count.limit');
  await tab.press('Redrive');
  await assertHarmless(tab);
  await tab.press('Return dead letters');
  await tab.sees('Dead letters returned: 1.', 'share.delivery.count.limit');
  await assertHarmless(tab);
  await tab.press('Delete');
  await tab.confirm('confirm', 'Delete queue');
  await tab.sees('There are no queues');
  await assertHarmless(tab);
});

test('groups, clients, transactions, users and the audit log', async (t) => {
  await cluster.api('POST', '/topics', { name: 'names', partitions: 1 });
  const kafka = cluster.kafka(long);
  const [consumer, producer] = [kafka.consumer({ groupId: long, maxWaitTimeInMs: 100 }), kafka.producer({ transactionalId: long })];
  t.after(() => Promise.all([consumer.disconnect(), producer.disconnect()]));
  await cluster.api('PUT', `/groups/${encoded(long)}/offsets`, { topic: 'names', partitions: [{ partition: 0, to: 0 }] });
  await consumer.subscribe({ topic: 'names' });
  await consumer.run({ eachMessage: () => Promise.resolve() });
  await producer.connect();
  await (await producer.transaction()).send({ topic: 'names', messages: [{ value: '' }] });
  await cluster.addUser(markup);
  // The command line rejects such a name, but Kafka's protocol does not.
  const admin = kafka.admin();
  const [group, literal, read, allow] = [3, 3, 3, 3];
  const acl = { resourceType: group, resourceName: long, resourcePatternType: literal, principal: `User:${markup}`, host: '*', operation: read, permissionType: allow };
  await admin.createAcls({ acl: [acl] }).finally(() => admin.disconnect());

  const tab = await open(t, { user: 'admin' });
  await tab.follow('Transactions');
  await assertHarmless(tab);
  await tab.follow('Access');
  await assertHarmless(tab, markup);
  await tab.follow('ACLs');
  await assertHarmless(tab);
  await tab.follow('Groups');
  await assertHarmless(tab);
  await tab.follow(/injected/);
  await tab.waitFor(tab.page.getByRole('region', { name: 'Members' }).getByText(markup));
  await assertHarmless(tab);
  await consumer.disconnect();
  await tab.sees('No consumer is running.');
  await tab.press('Delete');
  await tab.confirm('confirm', 'Delete group');
  await assertHarmless(tab, 'is deleted');
  await tab.visit('access', { tab: 'audit' });
  await tab.expand(/Delete Group/);
  await assertHarmless(tab);
  await assertHarmless(await open(t, { user: markup }), markup.slice(0, 30));
});

test('1 MB in the remaining fields, and the longest names of Kafka', async (t) => {
  const longest = `${hostile}${'W'.repeat(32_000)}`;
  await cluster.api('POST', '/topics', { name: 'rest', partitions: 1, configs: { 'eventstore.enable': true } });
  await cluster.api('PUT', '/groups/rest/offsets', { topic: 'rest', partitions: [{ partition: 0, to: 0 }] });
  const consumer = cluster.kafka(long).consumer({ groupId: longest, maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'rest' });
  await consumer.run({ eachMessage: () => Promise.resolve() });
  const tab = await open(t);
  await tab.visit('groups');
  await tab.fill({ User: huge, Password: huge });
  await tab.press('Log in');
  await tab.waitFor(tab.page.getByRole('alert'));
  await tab.logIn('admin');
  await assertHarmless(tab);
  for (const [view, query, labels, action, answer] of /** @type {[string, Record<string, string>, string[], string, string | RegExp][]} */ ([
    ['streams', { topic: 'rest' }, ['Key starts with'], 'List', 'No key starts with this.'],
    ['story', {}, ['Follow a key or correlation id across all topics'], 'Show story', 'has this key or correlation id'],
    ['access', { tab: 'audit' }, ['Text'], 'Search', /\d+ match/],
    ['access', { tab: 'check' }, ['May this user', 'Name', 'From host'], 'Check', 'is not an IP address'],
    ['topic', { name: 'rest' }, ['Key', 'Header'], 'Search', 'A search has at most'],
  ])) {
    await tab.visit(view, query);
    await tab.fill(Object.fromEntries(labels.map((label) => [label, huge])));
    await tab.press(action);
    await tab.sees(answer);
    await assertHarmless(tab, 'Stela');
  }
  await tab.visit('group', { name: 'rest' });
  await tab.press('Reset offsets');
  await tab.fill({ 'Reset to': 'time', Value: huge });
  await assertHarmless(tab, 'is not a time');
});
