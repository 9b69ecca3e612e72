// The pages show records as they are stored, and say what a change or a link does to them.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

/** @import { Tab } from './browser.js' */

const { cluster, open } = await setUp({});
const eventStore = { 'eventstore.enable': true };
const deadLetters = { 'errors.deadletterqueue.group.enable': true };

/**
 * Waits until a text has left the page, including its closed rows.
 * @param {Tab} tab
 * @param {RegExp} text
 */
function loses(tab, text) {
  return eventually(async () => assert.doesNotMatch(await tab.page.locator('body').textContent() ?? '', text), 30_000);
}

test('the dialog of a config counts what it would delete, and warns only then', async (t) => {
  await cluster.api('POST', '/topics', { name: 'clicks', partitions: 2, configs: { 'retention.ms': -1 } });
  for (const [records, age] of /** @type {const} */ ([[4, 30 * 86_400_000], [30, 3_600_000], [6, 0]])) {
    await cluster.api('POST', '/topics/clicks/records', Array.from({ length: records }, (_, n) => ({ partition: n % 2, key: 'k', value: 'x'.repeat(100), time: new Date(Date.now() - age) })));
  }
  const tab = await open(t);
  await tab.visit('topic', { name: 'clicks', tab: 'configs' });
  await tab.press('Edit retention.ms');
  await tab.fill({ Value: '604800' });
  await tab.sees('604800 means 10 min.', 'This deletes up to 34 records for good.', 'Type clicks to confirm');
  assert.ok(await tab.button('Save').isDisabled());
  await tab.fill({ Value: '7d' });
  await tab.waitFor(tab.page.getByRole('dialog').getByRole('alert'));
  assert.ok(await tab.button('Save').isDisabled());
  await tab.page.getByLabel('Use the default').check();
  await tab.sees('This deletes up to 4 records for good.', 'They are older than 7 days.');
  await tab.page.getByLabel('Use the default').uncheck();
  await tab.fill({ Value: '31536000000' });
  await tab.sees('means 365 days.');
  assert.doesNotMatch(await tab.page.getByRole('dialog').innerText(), /This deletes|to confirm/);
  await tab.press('Save');
  await tab.waitFor(tab.row('31536000000').getByText('365 days'));

  for (const [config, Value, loss] of /** @type {const} */ ([['retention.bytes', '100', 'up to 34 records'], ['cleanup.policy', 'compact', 'up to 40 records']])) {
    await tab.press(`Edit ${config}`);
    await tab.fill({ Value });
    await tab.sees(loss);
    await tab.press('Cancel');
  }
});

test('both dialogs show a retention as a duration, and ask before they save a tiny one', async (t) => {
  const tab = await open(t);
  await tab.visit('topics');
  await tab.press('Create topic');
  for (const [Configs, text, asks] of /** @type {const} */ ([
    ['retention.ms=600000', 'retention.ms=600000 means 10 min.', false],
    ['retention.ms=3600', 'The topic will keep a record for only 3.6 s.', true],
    ['retention.ms=-1', 'means no limit.', false],
    ['retention.ms=600000\n retention.ms = +0 ', 'for only 0 ms.', true],
    ['retention.bytes=500', 'only its newest 500 B.', true],
    ['delete.retention.ms=86400', 'a tombstone for only 86 s.', true],
  ])) {
    await tab.fill({ Name: 'young', Configs });
    await tab.sees(text);
    assert.equal(await tab.button('Create').isDisabled(), asks, Configs);
  }
  await tab.confirm('create', 'Create');
  await tab.follow('Configs');
  await tab.press('Edit retention.ms');
  await tab.fill({ Value: '86400' });
  await tab.sees('86400 means 86 s.', 'The topic will keep a record for only 86 s.');
  await tab.confirm('young', 'Save');
  await tab.sees('retention.ms is changed.');
});

test("a stream's versions stay consecutive, whatever happens while older ones load", async (t) => {
  await cluster.api('POST', '/topics', { name: 'busy', partitions: 1, configs: eventStore });
  const tab = await open(t);
  let next = 0;
  /** @param {number} length */
  async function append(length) {
    await cluster.api('POST', '/topics/busy/records', Array.from({ length }, () => ({ key: 's', value: 'tick' })));
    next += length;
  }
  const versions = () => tab.page.locator('.record').evaluateAll((rows) => rows.map((row) => Number(row.dataset.version)));
  const catchUp = () => eventually(async () => assert.equal((await versions())[0], next - 1));
  await append(200);
  await tab.visit('stream', { topic: 'busy', key: 's' });
  await catchUp();
  await append(460);
  await catchUp();
  // The list is full now. More than 500 events at once make it start over.
  for (const [appended, rows] of /** @type {const} */ ([[1, 551], [30, 631], [501, 50]])) {
    const [asked, released] = [Promise.withResolvers(), Promise.withResolvers()];
    const older = /direction=backward&from=\d/;
    await tab.page.route(older, async (route) => {
      asked.resolve(undefined);
      await released.promise;
      await route.continue();
    }, { times: 1 });
    await tab.press('Load more');
    await asked.promise;
    await append(appended);
    await catchUp();
    released.resolve(undefined);
    await (await tab.page.waitForResponse(older)).finished();
    await tab.button('Load more').click({ trial: true });
    await eventually(async () => assert.deepEqual(await versions(), Array.from({ length: rows }, (_, i) => next - 1 - i)), 10_000);
  }
});

test('erased data leaves an open dialog, and the hint of a search', async (t) => {
  await cluster.api('POST', '/topics', { name: 'patients', partitions: 1, configs: eventStore });
  await cluster.api('PUT', '/queues/caller', { topics: ['patients'] });
  await cluster.api('POST', '/topics/patients/streams/ada', [event('e1', 'moved', { data: { street: 'secret street' } })]);
  const [job, search] = [await open(t), await open(t)];
  await job.visit('queue', { name: 'caller', topic: 'patients' });
  await job.press('Cancel');
  await job.waitFor(job.page.getByRole('dialog').getByText('secret street'));
  await search.visit('topic', { name: 'patients', field: 'street=elsewhere' });
  await search.sees('secret street');
  await cluster.api('DELETE', '/topics/patients/streams/ada?before=end&erase=true');
  for (const tab of [job, search]) await loses(tab, /secret street/);
});

test('erased data leaves every open page', async (t) => {
  await cluster.api('POST', '/topics', { name: 'people', partitions: 2, configs: eventStore });
  await cluster.api('POST', '/topics', { name: 'dlq.people', configs: deadLetters });
  await cluster.api('PUT', '/queues/greeter', { topics: ['people'], configs: { 'errors.deadletterqueue.topic.name': 'dlq.people' } });
  await cluster.api('POST', '/topics/people/streams/ada', [event('e1', 'moved', { data: 'secret street', correlationid: 'c1' })]);
  await cluster.stela(['queue', 'receive', 'greeter', '-n', '1', '--reject', '--error', 'no such place: secret street']);
  await cluster.api('POST', '/topics/people/streams/bea', [event('e2', 'moved', { data: 'public square', correlationid: 'c1' })]);
  const tabs = [];
  for (const [view, query] of /** @type {[string, Record<string, string>][]} */ ([
    ['stream', { topic: 'people', key: 'ada' }], ['story', { id: 'ada' }], ['story', { id: 'c1' }], ['topic', { name: 'people' }],
    ['topic', { name: 'people', live: 'on' }], ['topic', { name: 'people', text: 'secret' }],
  ])) {
    const tab = await open(t);
    await tab.visit(view, query);
    await tab.expand('secret street');
    await tab.button('Save').first().waitFor();
    tabs.push(tab);
  }
  const letters = await open(t);
  await letters.visit('topic', { name: 'dlq.people', live: 'on' });
  await letters.expand('dead letter');
  await letters.sees('secret street');
  await cluster.api('DELETE', '/topics/people/streams/ada?before=end&erase=true');
  await eventually(async () => assert.equal((await cluster.api('GET', '/topics/people/streams/ada/erasure')).state, 'done'), 120_000); // It includes the dead letter.
  for (const tab of [...tabs, letters]) await loses(tab, /secret street/);
  await tabs[3]?.sees('public square', /^erased$/);
});

test('a topic that is trimmed, deleted or created again keeps no old record on its pages', async (t) => {
  const topic = { name: 'again', partitions: 1 };
  await cluster.api('POST', '/topics', topic);
  await cluster.api('POST', '/topics/again/records', [{ key: 'k', value: 'trimmed soon' }, { key: 'k', value: 'former life' }]);
  const [tab, story] = [await open(t), await open(t)];
  await tab.visit('topic', { name: 'again' });
  await story.visit('story', { id: 'k' });
  for (const each of [tab, story]) await each.sees('trimmed soon');
  await cluster.stela(['topic', 'trim', 'again', '--before', '1', '--yes']);
  await loses(tab, /trimmed soon/);
  await cluster.api('DELETE', '/topics/again');
  for (const each of [tab, story]) await loses(each, /former life/);
  await cluster.api('POST', '/topics', topic);
  await cluster.api('POST', '/topics/again/records', [{ value: 'new life' }]);
  await tab.sees('new life');
});

test('a link opens and marks its record, or says that it is gone', async (t) => {
  const topic = { name: 'linked', partitions: 1 };
  const fill = (/** @type {string} */ text) => cluster.api('POST', '/topics/linked/records', [0, 1, 2].map((n) => ({ value: `${text} ${n}` })));
  await cluster.api('POST', '/topics', topic);
  await fill('first');
  const tab = await open(t);
  await tab.visit('topic', { name: 'linked' });
  await tab.expand('first 1');
  await tab.follow('Link to this record');
  await tab.waitFor(tab.page.locator('.record.linked[open]').filter({ hasText: 'first 1' }));
  await cluster.stela(['topic', 'trim', 'linked', '--before', '2', '--yes']);
  await eventually(async () => assert.equal((await cluster.api('GET', '/topics/linked')).partitions[0].firstOffset, 2));
  await tab.page.reload();
  await tab.sees('The record at offset 1 is gone.', 'now starts at offset 2');
  await cluster.api('DELETE', '/topics/linked');
  await cluster.api('POST', '/topics', topic);
  await fill('second');
  await tab.page.reload();
  await tab.sees('second 1', 'The record at offset 1 is gone.', 'created again or restored after the link');
  assert.equal(await tab.page.locator('.linked').count(), 0);
  await tab.visit('topic', { name: 'linked', at: '9', order: 'oldest' });
  await tab.sees('There is no record at offset 9 yet.');
});

test('a shared search by time finds the same records in another zone, and times name their zone', async (t) => {
  await cluster.api('POST', '/topics', { name: 'zoned', partitions: 1, configs: { 'retention.ms': -1 } });
  await cluster.api('POST', '/topics/zoned/records', [0, 6, 18].map((hour) => ({ key: `at-${hour}`, value: '', time: new Date(Date.UTC(2024, 0, 15, hour)) })));
  const [manila, lima] = [await open(t, { timezoneId: 'Asia/Manila' }), await open(t, { timezoneId: 'America/Lima' })];
  await manila.visit('topic', { name: 'zoned' });
  await manila.fill({ 'Jump to': '2024-01-15 10:00' });
  await manila.press('Search');
  await loses(manila, /at-0/);
  await manila.sees('2024-01-15 14:00:00.000 +08:00');
  await lima.page.goto(manila.page.url());
  await lima.sees('2024-01-15 01:00:00.000 -05:00', 'This search was made in the time zone UTC+08:00.');
  assert.deepEqual(await lima.page.locator('.record .key').allInnerTexts(), ['at-6', 'at-18']);
  await lima.fill({ 'Jump to': '2024-01-15 13:00:00.000 -05:00' });
  await lima.press('Search');
  await loses(lima, /at-6/);
  await lima.sees('at-18');
});

test('a stream shows its data as it is stored', async (t) => {
  await cluster.api('POST', '/topics', { name: 'exact', configs: eventStore });
  const values = ['{"b":1,"2":2,"b":3.0}', '"123"', '123', '"\\u00e9"'];
  await cluster.api('POST', '/topics/exact/records', values.map((value) => ({ key: 's', value, headers: [{ name: 'content-type', value: 'application/json' }] })));
  const tab = await open(t);
  await tab.visit('stream', { topic: 'exact', key: 's' });
  await tab.expand('version 0');
  await tab.sees('"b": 1, "2": 2, "b": 3.0');
  assert.deepEqual(await tab.page.locator('.record .preview').allInnerTexts(), values.toReversed());
});

test('a pasted id is found without its spaces, unless a key has them', async (t) => {
  await cluster.api('POST', '/topics', { name: 'pasted', configs: eventStore });
  await cluster.api('POST', '/topics/pasted/records', [{ key: 'order-1', value: 'plain' }, { key: 'order-2', value: 'bare' }, { key: 'order-2 ', value: 'padded' }]);
  const tab = await open(t);
  await tab.visit('story', { id: 'order-1 ' });
  await tab.sees('plain');
  await tab.visit('topic', { name: 'pasted', key: '\torder-1 ' });
  await tab.sees('plain');
  await tab.visit('streams', { topic: 'pasted', prefix: ' order-1' });
  await tab.sees(/^order-1$/);
  await tab.visit('story', { id: 'order-2 ' });
  await tab.sees('padded');
});

test('searches understand an exact key, spaces in a header and a Unix time', async (t) => {
  await cluster.api('POST', '/topics', { name: 'customers', partitions: 6, configs: eventStore });
  const seconds = Math.floor(Date.now() / 1000) - 60;
  const time = new Date(1000 * seconds - 1);
  const others = Array.from({ length: 1000 }, (_, n) => ({ key: `cust-1${n}`, value: 'other', time }));
  await cluster.api('POST', '/topics/customers/records', others);
  const headers = [{ name: 'ce_type', value: 'mail.sent' }, { name: 'origin', value: 'web' }];
  await cluster.api('POST', '/topics/customers/records', [{ key: 'cust-1', value: null, headers, time: new Date(1000 * seconds) }]);
  const tab = await open(t);
  for (const prefix of ['cust-1', 'cust-12', 'cust-13']) {
    await tab.visit('streams', { topic: 'customers', prefix });
    assert.equal(await tab.page.locator('tbody a').first().innerText(), prefix);
    assert.equal(await tab.page.getByRole('link', { name: prefix, exact: true }).count(), 1);
  }
  for (const query of /** @type {Record<string, string>[]} */ ([{ header: 'origin = web' }, { at: String(seconds), order: 'oldest' }])) {
    await tab.visit('topic', { name: 'customers', ...query });
    await tab.sees(/^no data$/);
    assert.deepEqual(await tab.page.locator('.record .key').allInnerTexts(), ['cust-1']);
  }
});

test('the dialog that deletes a topic names its readers', async (t) => {
  await cluster.api('POST', '/topics', { name: 'wanted', partitions: 1 });
  await cluster.api('PUT', '/groups/archive/offsets', { topic: 'wanted', partitions: [{ partition: 0, to: 0 }] });
  await cluster.api('PUT', '/queues/idle', { topics: ['wanted'] });
  const consumer = cluster.kafka('billing').consumer({ groupId: 'billing', maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'wanted' });
  await consumer.run({ eachMessage: () => Promise.resolve() });
  const tab = await open(t);
  await tab.visit('topic', { name: 'wanted' });
  await tab.press('Delete');
  await tab.sees('Groups that are reading it: billing.', 'lose their offsets: archive.', 'The queue idle reads this topic.');
});

test('a dead letter without a copy links to its message, and an unknown schema is named', async (t) => {
  await cluster.api('POST', '/topics', { name: 'mail', partitions: 1 });
  await cluster.api('POST', '/topics', { name: 'dlq.mail', configs: deadLetters });
  await cluster.api('PUT', '/queues/mailer', { topics: ['mail'], configs: { 'errors.deadletterqueue.topic.name': 'dlq.mail', 'errors.deadletterqueue.copy.record.enable': false } });
  await cluster.api('POST', '/topics/mail/records', [{ key: 'to-ada', valueBase64: 'AAAAACoC/w==' }]);
  await cluster.stela(['queue', 'receive', 'mailer', '-n', '1', '--reject']);
  const tab = await open(t);
  await tab.visit('topic', { name: 'dlq.mail', live: 'on' });
  await tab.expand('dead letter');
  await tab.sees('has no copy of its message');
  assert.doesNotMatch(await tab.text(), /tombstone/);
  await tab.follow('The failed message: mail 0 / 0');
  await tab.sees('to-ada', 'unknown schema 42', 'begins like one with schema 42');
});
