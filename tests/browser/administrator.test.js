// Every page and action of the console, as the administrator of three nodes.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

const { cluster, open } = await setUp({ secure: true });
const admin = { user: 'admin' };

test('an empty cluster shows how to start', async (t) => {
  const tab = await open(t, admin);
  await tab.sees('All 3 nodes are ready and in sync.', 'Throughput', 'Write latency', 'Disk used', '0 (metadata)');
  for (const [section, command] of Object.entries({ Groups: 'stela consume', Queues: 'stela queue create', Streams: 'eventstore.enable=true', Transactions: 'kafka-transactions.sh' })) {
    await tab.follow(section);
    await tab.sees(command);
  }
  await tab.visit('nonesuch');
  await tab.sees('No such page');
});

test('the icon stays where it is after a navigation from /console', async (t) => {
  const tab = await open(t, admin);
  await tab.page.goto('console');
  await tab.follow('Topics');
  const icon = await tab.page.locator('link[rel=icon]').getAttribute('href');
  assert.equal(new URL(icon ?? '', tab.page.url()).href, `${tab.site}/console/assets/icon.svg`);
});

test('a topic is created, configured, extended and deleted, and the audit log has it', async (t) => {
  const tab = await open(t, admin);
  await tab.follow('Topics');
  await tab.press('Create topic');
  await tab.fill({ Name: 'no spaces', Partitions: '2', Configs: 'retention.ms=3600000' });
  await tab.press('Create');
  await tab.waitFor(tab.page.getByRole('dialog').getByRole('alert'));
  await tab.fill({ Name: 'invoices' });
  await tab.press('Create');
  await tab.sees('The topic is created.', 'stela produce invoices');

  await tab.follow('Configs');
  await tab.waitFor(tab.row('retention.ms').getByText('3600000'));
  await tab.press('Edit retention.ms');
  await tab.fill({ Value: '7200000' });
  await tab.press('Save');
  await tab.waitFor(tab.row('retention.ms').getByText('7200000'));
  await tab.press('Edit min.insync.replicas');
  await tab.fill({ Value: '5' });
  await tab.press('Save');
  await tab.sees(/The value 5 for min.insync.replicas stops all writes/);
  await tab.press('Cancel');

  await tab.follow('Partitions');
  await tab.press('Add partitions');
  await tab.fill({ 'Total number of partitions': '4' });
  await tab.confirm('invoices', 'Add partitions');
  await tab.sees('4 partitions');
  const { configs, partitions } = await cluster.api('GET', '/topics/invoices');
  assert.deepEqual([configs['retention.ms'], partitions.length], ['7200000', 4]);

  await cluster.api('PUT', '/queues/invoicing', { topics: ['invoices'] });
  await cluster.api('POST', '/topics/invoices/records', 'unpaid');
  await tab.press('Delete');
  await tab.sees('The queue invoicing loses 1 unsettled message.');
  await tab.confirm('invoices', 'Delete topic');
  await tab.sees('The topic invoices is deleted.');
  await assert.rejects(cluster.api('GET', '/topics/invoices'), /404/);
  await cluster.api('DELETE', '/queues/invoicing');
  await tab.visit('access', { tab: 'audit' });
  await tab.sees(/Create Topic invoices/, /AlterConfigs Topic invoices/, /Alter Topic invoices/, /Delete Topic invoices/);
});

test('a queue that has given up its messages does not look caught up', async (t) => {
  await cluster.api('POST', '/topics', { name: 'chores', partitions: 1 });
  await cluster.api('POST', '/topics/chores/records', 'sweep');
  const tab = await open(t, admin);
  for (const [name, configs] of Object.entries({ keeping: {}, dropping: { 'errors.deadletterqueue.topic.name': '' } })) {
    await cluster.api('PUT', `/queues/${name}`, { topics: ['chores'], configs });
    await cluster.stela(['queue', 'receive', name, '-n', '1', '--reject']);
    await tab.visit('queues');
    await tab.waitFor(tab.row(name).getByText('1 given up'));
    await tab.visit('queue', { name });
    await tab.sees('The queue has given up 1 message.', /^1 given up$/);
    assert.equal(await tab.page.getByText('caught up').count(), 0);
    await cluster.api('DELETE', `/queues/${name}`);
  }
});

test('the list of topics is sorted and filtered, and its URL remembers how', async (t) => {
  for (const [name, partitions] of Object.entries({ 'list-a': 2, 'list-b': 3, 'list-c': 1 })) await cluster.api('POST', '/topics', { name, partitions });
  const tab = await open(t, admin);
  await tab.page.keyboard.type('gt');
  await tab.sees('list-a');
  await tab.page.keyboard.type('/list-');
  await tab.press('Partitions');
  await tab.page.reload();
  await tab.sees('list-a');
  assert.deepEqual(await tab.page.locator('tbody a').allInnerTexts(), ['list-b', 'list-a', 'list-c']);
  await tab.press('Theme: auto');
  await tab.press('Theme: light');
  assert.equal(await tab.page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), 'dark');
});

test('messages are listed, found, followed and downloaded', async (t) => {
  await cluster.api('POST', '/topics', { name: 'clicks', partitions: 3 });
  const start = Date.now() - 3_600_000;
  await cluster.api('POST', '/topics/clicks/records', Array.from({ length: 3000 }, (_, n) => ({
    key: `user-${n}`, value: { n, page: n === 7 ? 'Checkout' : 'home' }, time: new Date(start + 1000 * n).toISOString(),
    partition: n % 3, headers: [{ name: 'batch', value: String(Math.floor(n / 10)) }],
  })));
  const tab = await open(t, { ...admin, origin: cluster.url(2) });
  const keys = () => tab.page.locator('.record .key').allInnerTexts();
  /** @type {(fields: Record<string, string>, expected: string[]) => Promise<void>} */
  const search = async (fields, expected) => {
    await tab.visit('topic', { name: 'clicks' });
    await tab.fill(fields);
    await tab.press('Search');
    await eventually(async () => assert.deepEqual((await keys()).slice(0, expected.length), expected), 30_000);
  };
  await search({}, ['user-2999', 'user-2998', 'user-2997']);
  await tab.press('Load more');
  await tab.sees('user-2900');
  await search({ Key: 'user-0' }, ['user-0']);
  await tab.sees('1 match in all 3,000 records.');
  await search({ Text: 'checkout' }, ['user-7']);
  await search({ Partition: '1', 'Jump to': '100' }, ['user-301', 'user-304']);
  await search({ 'Jump to': new Date(start + 500_000).toISOString() }, ['user-500', 'user-501']);
  await search({ 'Jump to': String(start + 400_000) }, ['user-400', 'user-401']);
  await search({ 'Jump to': new Date(start + 450_000).toISOString().replace('T', ' ').replace('Z', ' UTC') }, ['user-450', 'user-451']);
  await search({ Header: 'batch=12' }, ['user-129', 'user-128']);

  async function download() {
    const [file] = await Promise.all([tab.page.waitForEvent('download'), tab.press('Download')]);
    return readFileSync(await file.path(), 'utf8').trim().split('\n').map((line) => JSON.parse(line).key);
  }
  assert.deepEqual(await download(), Array.from({ length: 10 }, (_, i) => `user-${120 + i}`));
  await search({ Partition: '0', 'Jump to': '2', Order: 'Newest first' }, ['user-6']);
  assert.deepEqual(await download(), ['user-0', 'user-3', 'user-6']);

  await search({}, ['user-2999']);
  await tab.press('Live tail');
  await cluster.api('POST', '/topics/clicks/records', [{ key: 'just now', value: '' }]);
  await eventually(async () => assert.equal((await keys())[0], 'just now'));
});

test('a search shows its progress, and can be cancelled and continued', async (t) => {
  await cluster.api('POST', '/topics', { name: 'haystack', partitions: 1 });
  const straw = { value: 'x'.repeat(900_000) };
  await cluster.api('POST', '/topics/haystack/records', [{ key: 'needle', value: '' }]);
  for (let i = 0; i < 4; i++) await cluster.api('POST', '/topics/haystack/records', [straw, straw, straw]);
  // The quota makes the search slow enough to watch.
  await cluster.addUser('patient');
  await cluster.stela(['acl', 'allow', 'patient', 'read', '--topic', 'haystack']);
  await cluster.stela(['quota', 'set', 'user=patient', 'consumer_byte_rate=100KiB']);
  const tab = await open(t, { user: 'patient' });
  await tab.visit('topic', { name: 'haystack', key: 'needle' });
  await tab.sees(/Searched \d+ of 13 records/);
  await tab.press('Cancel');
  await tab.sees(/0 matches in \d+ of 13 records/);
  await cluster.stela(['quota', 'delete', 'user=patient']);
  await tab.press('Continue the search');
  await tab.sees('1 match in all 13 records.');
});

test('JSON, text, binary data and tombstones are produced and displayed', async (t) => {
  await cluster.api('POST', '/topics', { name: 'formats' });
  const tab = await open(t, admin);
  await tab.visit('topic', { name: 'formats' });
  for (const [fields, shown] of /** @type {[Record<string, string>, string[]][]} */ ([
    [{ Key: 'k-json', Value: '{"id":12345678901234567890}', Headers: 'origin=test' }, ['JSON, 27 B', '"id": 12345678901234567890', 'origin']],
    [{ Key: 'k-text', Value: 'Grüße' }, ['text, 7 B']],
    [{ Key: 'k-binary', Value: 'AP8Q', Format: 'base64' }, ['binary, 3 B', '00000000 00 ff 10']],
    [{ Key: 'k-gone', Format: 'tombstone' }, ['This is a tombstone']],
  ])) {
    await tab.press('Produce');
    await tab.fill(fields);
    await tab.press('Produce');
    await tab.expand(fields.Key ?? '');
    await tab.sees(...shown);
  }
  const { records } = await cluster.api('GET', '/topics/formats/records?key=k-binary');
  assert.equal(records[0].valueBase64, 'AP8Q');
});

test('a group shows its lag, and is reset only as previewed and without members', async (t) => {
  await cluster.api('POST', '/topics', { name: 'jobs', partitions: 2 });
  await cluster.api('POST', '/topics/jobs/records', Array.from({ length: 200 }, (_, n) => ({ partition: n % 2, value: n })));
  /** @param {number} to */
  const commit = (to) => cluster.api('PUT', '/groups/workers/offsets', { topic: 'jobs', partitions: [0, 1].map((partition) => ({ partition, to })) });
  const offsets = async () => (await cluster.api('GET', '/groups/workers')).partitions.map((/** @type {{ offset: number }} */ p) => p.offset);
  await commit(10);
  const tab = await open(t, admin);
  await tab.follow('Groups');
  await tab.waitFor(tab.row('workers').getByText('180'));
  await tab.follow('workers');
  let done = 10;
  await eventually(async () => {
    await commit((done = Math.min(done + 1, 70)));
    assert.match(await tab.row('jobs / 0').innerText(), /in [\d.]+ (ms|s|min)/);
  });
  await tab.waitFor(tab.row('jobs / 0').locator('svg'));

  await commit(80);
  await tab.press('Reset offsets');
  await tab.fill({ 'Reset to': 'shift', Value: '-5' });
  await tab.sees('The group will read 10 records again.');
  await commit(70);
  await tab.waitFor(tab.page.getByRole('dialog').getByText('65'));
  // The offsets move after the last preview, and before the reset arrives.
  await tab.page.route('**/offsets', (route) => commit(90).then(() => route.continue()), { times: 1 });
  await tab.confirm('workers', 'Reset offsets');
  await tab.sees(/preview the reset again/);
  assert.deepEqual(await offsets(), [90, 90]);
  await tab.waitFor(tab.page.getByRole('dialog').getByText('85'));
  await tab.press('Reset offsets');
  await tab.sees('The offsets are reset.');
  assert.deepEqual(await offsets(), [85, 85]);

  const consumer = cluster.kafka('worker-1').consumer({ groupId: 'workers', maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'jobs' });
  await consumer.run({ eachMessage: () => Promise.resolve() });
  await tab.waitFor(tab.page.getByRole('region', { name: 'Members' }).getByText('worker-1'));
  await tab.press('Reset offsets');
  await tab.sees('The group has members.', /The group will read/);
  await tab.fill({ 'Type workers to confirm': 'workers' });
  assert.ok(await tab.button('Reset offsets').isDisabled());
  await tab.press('Cancel');
  await consumer.disconnect();

  await tab.sees('No consumer is running.');
  await tab.press('Delete');
  await tab.confirm('workers', 'Delete group');
  await tab.sees('The group workers is deleted.');
  await tab.visit('access', { tab: 'audit', text: 'workers' });
  await tab.sees(/Reset offsets of Group workers/, /Delete Group workers/);
});

test('a stream is live, and its story spans topics in the order of causes', async (t) => {
  await cluster.api('POST', '/topics', { name: 'ledger', configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics', { name: 'notices' });
  await cluster.api('POST', '/topics/ledger/streams/order-1', [event('e1', 'order.placed', { correlationid: 'c1' })]);
  const tab = await open(t, admin);
  await tab.follow('Streams');
  await tab.follow('order-1');
  await tab.sees('order.placed', /^live$/);
  await cluster.api('POST', '/topics/ledger/streams/order-1', [event('e2', 'order.paid', { correlationid: 'c1', causationid: 'e1' })]);
  await tab.expand('order.paid');
  await tab.sees('version 1', '"id": "e2"');

  // This record has another key, and its writer's clock is an hour behind.
  const headers = Object.entries({ ce_type: 'mail.sent', 'X-Correlation-ID': 'c1', ce_causationid: 'e2' }).map(([name, value]) => ({ name, value }));
  await cluster.api('POST', '/topics/notices/records', [{ key: 'ada', value: 'thanks', headers, time: new Date(Date.now() - 3_600_000).toISOString() }]);
  await tab.follow('Story across all topics');
  await tab.sees(/3 records in 2 topics/, /caused by order.paid/);
  assert.deepEqual(await tab.page.locator('.timeline b').allInnerTexts(), ['order.placed', 'order.paid', 'mail.sent']);
});

test('an open transaction shows what it holds back', async (t) => {
  await cluster.api('POST', '/topics', { name: 'transfers', partitions: 1 });
  const producer = cluster.kafka('bank').producer({ transactionalId: 'transfer-1' });
  t.after(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'transfers', messages: [{ value: 'debit' }, { value: 'credit' }] });
  const tab = await open(t, admin);
  await tab.follow('Transactions');
  await tab.waitFor(tab.row('transfer-1').getByText('2 records from offset 0'));
  await tab.follow('transfers / 0');
  await tab.sees('uncommitted');
  await transaction.abort();
  await tab.follow('Transactions');
  await tab.sees('No transaction is open');
  await tab.visit('topic', { name: 'transfers' });
  await tab.sees('aborted');
});

test('users, ACLs and the answer to "may this user do that?"', async (t) => {
  await cluster.addUser('bob');
  await cluster.stela(['acl', 'allow', 'bob', 'read', '--topic', 'shop-*']);
  await cluster.stela(['acl', 'deny', 'bob', 'read', '--topic', 'shop-cards']);
  const tab = await open(t, admin);
  await tab.follow('Access');
  await tab.waitFor(tab.row('admin').getByText('super user'));
  await tab.row('bob').getByRole('link', { name: '2' }).click();
  await tab.sees('Topics starting with', 'shop-cards');
  await tab.follow('Check');
  await tab.fill({ 'May this user': 'bob', Name: 'shop-orders' });
  await tab.press('Check');
  await tab.sees('Yes: User:bob may Read Topic shop-orders.');
  await tab.fill({ Name: 'shop-cards' });
  await tab.press('Check');
  await tab.sees('No: User:bob may not Read Topic shop-cards.', 'An ACL denies it');
});

test('the audit log names what was done, not the permission for it', async (t) => {
  await cluster.addUser('leaver');
  await cluster.stela(['user', 'delete', 'leaver']);
  await cluster.stela(['cluster', 'config', 'set', 'schema.registry.enable=true']);
  await eventually(() => cluster.stela(['schema', 'register', 'people-value', fileURLToPath(new URL('../serializers/schemas/customer.avsc', import.meta.url))]));
  await cluster.api('POST', '/topics', { name: 'people', configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics/people/streams/ada', [event('e1', 'moved')]);
  await cluster.api('DELETE', '/topics/people/streams/ada?before=end&erase=true');
  const tab = await open(t, admin);
  await tab.visit('access', { tab: 'audit' });
  await tab.sees(/Set the password of User leaver/, /Delete User leaver/, /Register a schema in Subject people-value/, /Erase Stream ada in people/);
});

test('a queue shows its backlog and its problems, gets its dead letters back, and is deleted', async (t) => {
  await cluster.api('POST', '/topics', { name: 'mail', partitions: 1 });
  await cluster.stela(['queue', 'create', 'mailer', '--topic', 'mail', '--dead-letters', 'dlq.mail']);
  await cluster.api('POST', '/topics/mail/records', Array.from({ length: 1005 }, (_, n) => ({ value: `letter ${n}` })));
  const tab = await open(t, admin);
  await tab.follow('Queues');
  await tab.waitFor(tab.row('mailer').getByText('1,005'));
  await tab.follow('mailer');
  await tab.sees('mail / 0', 'No Kafka client is running.');
  await tab.waitFor(tab.row('errors.deadletterqueue.topic.name').getByText('dlq.mail'));
  assert.equal(await tab.button('Redrive').count(), 0);

  await cluster.stela(['queue', 'receive', 'mailer', '-n', '1002', '--reject']); // One request cannot return that many.
  await tab.sees(/^1,002Browse$/);
  await tab.follow('Browse');
  await tab.sees('letter 1001');
  await tab.page.goBack();
  await tab.press('Redrive');
  await tab.press('Return dead letters');
  await tab.sees('Dead letters returned: 1,002.', /^0Browse$/);

  await cluster.api('DELETE', '/topics/dlq.mail');
  await cluster.stela(['queue', 'receive', 'mailer', '-n', '1', '--reject']);
  await tab.sees('Dead letters cannot be stored (1 waiting).');
  await tab.press('Delete');
  await tab.confirm('mailer', 'Delete queue');
  await tab.sees('The queue mailer is deleted.', 'There are no queues');
});

test('one message is cancelled, and one dead letter is redriven or discarded', async (t) => {
  await cluster.api('POST', '/topics', { name: 'print', partitions: 1 });
  await cluster.stela(['queue', 'create', 'printer', '--topic', 'print', '--dead-letters', 'dlq.print']);
  await cluster.api('POST', '/topics/print/records', Array.from({ length: 56 }, (_, n) => ({ value: `sheet ${n}.` })));
  await cluster.stela(['queue', 'receive', 'printer', '-n', '3', '--reject']);
  const tab = await open(t, admin);
  /** @type {(row: string, name: string) => Promise<void>} */
  const pressIn = (row, name) => tab.row(row).getByRole('button', { name }).click();
  await tab.visit('queue', { name: 'printer' });
  await tab.follow('Dead letters and their errors');
  await tab.waitFor(tab.row('sheet 1.').getByText('a worker rejected the record'));
  await pressIn('sheet 1.', 'Redrive');
  await tab.press('Return dead letter');
  await tab.sees('Dead letters returned: 1.');
  await pressIn('sheet 2.', 'Discard');
  await tab.press('Discard dead letter');
  await tab.sees('The dead letter is discarded.', 'sheet 0.');
  assert.doesNotMatch(await tab.text(), /sheet [12]/);

  await tab.follow('printer');
  await tab.follow('Waiting in print');
  await tab.sees('sheet 1.');
  await tab.follow('Next page');
  await pressIn('sheet 54.', 'Cancel');
  await tab.press('Cancel message');
  await tab.sees('The message is cancelled.', 'sheet 55.');
  assert.doesNotMatch(await tab.text(), /sheet 54/);
  await tab.fill({ 'From offset': '56' });
  await tab.press('Jump');
  await tab.sees('Nothing is waiting here.');
  await tab.follow('printer');
  await tab.sees('1 cancelled', /^1Browse$/);
});
