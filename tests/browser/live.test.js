// Pages that stay open, and how they present records and lag.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Tab } from './browser.js';
import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

const { cluster, open } = await setUp({});
const ledger = { name: 'ledger', partitions: 1, configs: { 'eventstore.enable': true } };
await cluster.api('POST', '/topics', ledger);
const stream = { topic: 'ledger', key: 'ada' };
/** @param {string} type */
const append = (type) => cluster.api('POST', '/topics/ledger/streams/ada', [event(type, type)]);

test('more live tabs than a browser has connections', async (t) => {
  const first = await open(t);
  const tabs = [first];
  while (tabs.length < 7) tabs.push(new Tab(await first.page.context().newPage(), first.site));
  for (const tab of tabs) {
    await tab.visit('stream', stream);
    await tab.sees(/^live$/);
  }
  await append('opened');
  for (const tab of tabs) await tab.sees('opened');
});

test("live pages outlast a proxy's 502, while they load and later", async (t) => {
  const tab = await open(t);
  for (const [view, query] of Object.entries({ stream, topic: { name: 'ledger', live: 'on' } })) {
    for (const phase of ['loading', 'loaded']) {
      await tab.page.route('**/v1/topics/**', (route) => route.fulfill({ status: 502, body: '<h1>Bad Gateway</h1>' }));
      if (phase === 'loading') await tab.visit(view, query);
      await tab.sees('status 502');
      await append(`${view}-${phase}`);
      await tab.page.unrouteAll();
      await tab.sees(`${view}-${phase}`);
    }
  }
});

test('a live stream starts over when its topic is created again', async (t) => {
  const tab = await open(t);
  await append('earlier');
  await tab.visit('stream', stream);
  await tab.sees('earlier');
  await cluster.api('DELETE', '/topics/ledger');
  await cluster.api('POST', '/topics', ledger);
  await append('afresh');
  await tab.sees('afresh');
  assert.equal(await tab.page.locator('.record').count(), 1);
});

test('records have headings and whole binary keys, and Jump takes epoch milliseconds', async (t) => {
  const timestamp = Date.now() - 60_000;
  await cluster.api('POST', '/topics', { name: 'keys', partitions: 1 });
  await cluster.api('POST', '/topics/keys/records', [
    { value: 'before', time: new Date(timestamp - 1) },
    { key: `\0${'a'.repeat(60)}yz`, value: 'exact', time: new Date(timestamp) },
  ]);
  const tab = await open(t, { timezoneId: 'Asia/Manila' });
  await tab.visit('topic', { name: 'keys', at: String(timestamp), order: 'oldest' });
  await tab.expand('exact');
  assert.equal(await tab.page.locator('.record').count(), 1);
  assert.deepEqual(await tab.page.locator('.headings span:visible').allInnerTexts(), ['Time', 'Partition / offset', 'Key', 'Value']);
  await tab.waitFor(tab.page.locator('.contents').getByText('61 79 7a'));
});

test('a group with a stuck partition gets no time to catch up', async (t) => {
  await cluster.api('POST', '/topics', { name: 'jobs', partitions: 2 });
  await cluster.api('POST', '/topics/jobs/records', Array.from({ length: 1000 }, (_, i) => ({ partition: i < 3 ? 0 : 1, value: 'job', time: new Date(Date.now() - 60_000) })));
  let to = 0;
  const advance = () => cluster.api('PUT', '/groups/slow/offsets', { topic: 'jobs', partitions: [{ partition: 0, to: 0 }, { partition: 1, to: to++ }] });
  await advance();
  const [one, all] = [await open(t), await open(t)];
  await one.visit('group', { name: 'slow' });
  await all.visit('groups');
  await eventually(async () => {
    await advance();
    for (const tab of [one, all]) assert.match(await tab.text(), /stuck in 1 partition/);
  });
});

test('the label of a lag follows from the commits and the oldest unread record', async (t) => {
  const tab = await open(t);
  await tab.visit('groups');
  // The rates are records a second, and each consumer commits every five seconds. The page looks every three.
  for (const [expected, written, read, backlog] of /** @type {const} */ ([
    [/^keeping up$/, 100, 100, 20], [/^stuck oldest/, 0, 0, 3], [/^falling behind$/, 100, 50, 5000], [/^in \d+ (s|min)$/, 100, 200, 20_000], [/^\d+ s behind$/, 100, 100, 5000],
  ])) {
    const labels = await tab.page.evaluate(async ([site, written, read, backlog]) => {
      const { Trends } = await import(`${site}/console/assets/trend.js`);
      const [trends, now, seen] = [new Trends(), Date.now, /** @type {string[]} */ ([])];
      for (let second = 0; second < 90; second += 3) {
        const done = read * (second - (second % 5));
        const lag = backlog + written * second - done;
        Date.now = () => 1000 * second;
        trends.record([['g', lag, [{ done, lag, age: written ? (1000 * lag) / written : 60_000 }]]]);
        seen.push(trends.outlook('g').textContent);
      }
      Date.now = now;
      return seen;
    }, /** @type {const} */ ([tab.site, written, read, backlog]));
    for (const label of labels.slice(8)) assert.match(label, expected);
    if (backlog === 20) assert.doesNotMatch(labels.join(), /behind|stuck/);
  }
});

test('a group that has read all but the end of a transaction is caught up', async (t) => {
  await cluster.api('POST', '/topics', { name: 'transfers', partitions: 1 });
  const producer = cluster.kafka('bank').producer({ transactionalId: 'transfer' });
  t.after(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'transfers', messages: [{ value: 'debit' }] });
  await transaction.commit();
  await eventually(async () => assert.equal((await cluster.api('GET', '/topics/transfers')).partitions[0].nextOffset, 2));
  await cluster.api('PUT', '/groups/ledger/offsets', { topic: 'transfers', partitions: [{ partition: 0, to: 1 }] });
  const tab = await open(t);
  await tab.visit('group', { name: 'ledger' });
  await tab.waitFor(tab.row('transfers / 0').getByText('caught up'));
});
