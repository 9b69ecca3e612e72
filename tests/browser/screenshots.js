// Takes the pictures in docs/images. With a directory as its argument, it instead takes every page
// there, in both themes and at the width of a phone. Further arguments name the pages to take.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { launch, Tab } from './browser.js';
import { Cluster } from './cluster.js';

/** @import { BrowserContextOptions } from 'playwright-core' */
/** @typedef {'light' | 'dark' | 'phone'} Look */
/** @typedef {{ name: string, url: string, published?: Look[], seconds?: number, height?: number, isLong?: boolean, prepare?: (tab: Tab) => Promise<unknown> }} Shot */

/** @type {Record<Look, BrowserContextOptions>} */
const looks = {
  light: { colorScheme: 'light' },
  dark: { colorScheme: 'dark' },
  phone: { colorScheme: 'light', viewport: { width: 390, height: 800 }, isMobile: true },
};
const [everything, ...chosen] = process.argv.slice(2);
const directory = everything ?? fileURLToPath(new URL('../../docs/images', import.meta.url));
mkdirSync(directory, { recursive: true });

const [cluster, browser] = await Promise.all([Cluster.start(), launch()]);
const secured = await Cluster.start({ secure: true });
const shop = await cluster.startShop(['--psp-delay', '40ms']);

/**
 * @param {string} orderId
 * @param {string} sku
 */
function order(orderId, sku, headers = {}) {
  const body = JSON.stringify({ orderId, customerId: 'ada', lines: [{ sku, quantity: 2 }] });
  return fetch(`${shop}/v1/orders`, { method: 'POST', body, headers: { 'Content-Type': 'application/json', ...headers } });
}

/**
 * Places orders, and moves a group that slowly catches up.
 * @param {string} sku
 * @param {AbortSignal} signal
 */
async function work(sku, signal) {
  for (let n = 0; !signal.aborted; n++) {
    await Promise.all(Array.from({ length: Math.round(4 + 3 * Math.sin(n / 9)) }, (_, i) => order(`order-${2000 + 10 * n + i}`, sku)));
    const partitions = [0, 1, 2].map((partition) => ({ partition, to: Math.min(3000, n * (2 + 2 * partition)) }));
    await cluster.api('PUT', '/groups/analytics/offsets', { topic: 'page-views', partitions });
    const { messages } = await cluster.api('POST', `/topics/page-views/queues/thumbnails/receive?limit=${8 + (n % 5)}`);
    const [first, ...accept] = messages.map((/** @type {{ receipt: string }} */ m) => m.receipt);
    if (first) await cluster.api('POST', '/topics/page-views/queues/thumbnails/acknowledge', { accept, [n % 10 ? 'release' : 'reject']: [first] });
    await setTimeout(400);
  }
}

async function fill() {
  await cluster.api('POST', '/topics', { name: 'page-views', partitions: 3 });
  await cluster.api('POST', '/topics/page-views/records', Array.from({ length: 9000 }, (_, n) => ({
    partition: n % 3, key: `visitor-${(n * 37) % 500}`, value: { page: ['/', '/cart', '/checkout', '/search'][(n * 7) % 4], ms: 40 + ((n * 13) % 300), mobile: n % 3 === 0 },
    headers: [{ name: 'region', value: 'eu-west' }], time: new Date(Date.now() - 137 * (9000 - n)).toISOString(),
  })));
  await cluster.api('PUT', '/groups/archive/offsets', { topic: 'page-views', partitions: [0, 1, 2].map((partition) => ({ partition, to: 3000 })) });
  await cluster.stela(['queue', 'create', 'thumbnails', '--topic', 'page-views', '--dead-letters', 'dlq.thumbnails', '--backoff', '1m']);
  await cluster.stela(['queue', 'create', 'fraud-checks', '--topic', 'page-views', '--from', 'end']);
  for (const user of ['alice', 'billing']) await secured.addUser(user);
  await secured.api('POST', '/topics', { name: 'invoices' });
  await secured.stela(['cluster', 'config', 'set', 'schema.registry.enable=true']);
  const schemas = fileURLToPath(new URL('../serializers/schemas', import.meta.url));
  await secured.stela(['schema', 'register', 'shop.Customer', `${schemas}/customer.avsc`]);
  await secured.stela(['schema', 'register', 'orders-value', `${schemas}/order.avsc`, '--reference', 'shop.Customer']);
  await secured.stela(['acl', 'allow', 'billing', 'read', '--topic', 'invoices', '--group', 'billing']);
  await secured.stela(['acl', 'allow', 'alice', 'read', '--topic', 'shop-*']);
  await secured.stela(['acl', 'deny', 'alice', 'read', '--topic', 'shop-cards']);
  await cluster.api('POST', '/topics', { name: 'transfers', partitions: 2 });
  await producer.connect();
  await (await producer.transaction()).send({ topic: 'transfers', messages: [0, 0, 1].map((partition) => ({ partition, value: '{}' })) });
}

/** Gives the shop's services a failing mail, a timer, and parked and rejected inputs. */
async function disturb(/** @type {string} */ sku) {
  const body = (/** @type {string} */ orderId) => JSON.stringify({ orderId, customerId: 'bounce-bob', lines: [{ sku, quantity: 1 }] });
  const insured = [{ specversion: '1.0', id: 'e1', type: 'payment.insured', source: '/services/payment', time: new Date().toISOString(), data: {} }];
  await cluster.api('POST', '/topics/payment-events/streams/order-1045', insured);
  for (const id of ['order-1043', 'order-1044', 'order-1045']) {
    await fetch(`${shop}/v1/orders`, { method: 'POST', body: body(id), headers: { 'Content-Type': 'application/json' } });
  }
  await cluster.api('POST', '/topics/order-events/records', [
    { key: 'order-1046', value: { orderId: 'order-1046', total: -5 } },
    { key: 'order-1047', value: { orderId: 'order-1047', total: 12, status: 'PAID' } },
  ]);
}

const [open, secure] = [`${cluster.url()}/console`, `${secured.url()}/console`];
/** @type {Shot[]} */
const shots = [
  { name: 'overview', url: open, published: ['dark', 'phone'], seconds: everything ? 12 : 60 },
  { name: 'topics', url: `${open}/topics`, published: ['light'] },
  { name: 'create', url: `${open}/topics`, prepare: (tab) => tab.press('Create topic') },
  { name: 'messages', url: `${open}/topic?name=page-views&text=checkout`, published: ['dark'], prepare: (tab) => tab.page.locator('summary').nth(1).click() },
  { name: 'produce', url: `${open}/topic?name=page-views`, prepare: (tab) => tab.press('Produce') },
  { name: 'partitions', url: `${open}/topic?name=page-views&tab=partitions` },
  { name: 'configs', url: `${open}/topic?name=page-views&tab=configs` },
  { name: 'groups', url: `${open}/groups`, seconds: 7 },
  { name: 'group', url: `${open}/group?name=analytics`, published: ['light'], height: 560, seconds: everything ? 7 : 20 },
  { name: 'reset', url: `${open}/group?name=archive`, published: ['light'], prepare: async (tab) => {
    await tab.press('Reset offsets');
    await tab.fill({ 'Reset to': 'time', Value: '15m' });
  } },
  { name: 'queues', url: `${open}/queues`, seconds: 7 },
  { name: 'queue', url: `${open}/queue?name=thumbnails`, height: 1200, seconds: 7 },
  { name: 'redrive', url: `${open}/queue?name=thumbnails`, prepare: (tab) => tab.press('Redrive') },
  { name: 'streams', url: `${open}/streams?topic=order-events` },
  { name: 'stream', url: `${open}/stream?topic=order-events&key=order-1042`, published: ['dark'], prepare: (tab) => tab.expand('order.placed') },
  { name: 'story', url: `${open}/story?id=order-1042`, published: ['light'], height: 960 },
  { name: 'services', url: `${open}/services`, prepare: (tab) => tab.sees('notification has 2 failing calls') },
  { name: 'service', url: `${open}/service?name=order`, isLong: true, prepare: (tab) => tab.sees('order-1045', 'order-1047', 'unpaid') },
  { name: 'calls', url: `${open}/service?name=notification`, isLong: true, prepare: (tab) => tab.sees('order-1044', 'no mailbox') },
  { name: 'transactions', url: `${open}/transactions`, published: ['light'], height: 440 },
  { name: 'schemas', url: `${secure}/schemas` },
  { name: 'subject', url: `${secure}/subject?name=orders-value` },
  { name: 'login', url: secure },
  { name: 'users', url: `${secure}/access` },
  { name: 'acls', url: `${secure}/access?tab=acls` },
  { name: 'check', url: `${secure}/access?tab=check&principal=alice&operation=Read&type=Topic&name=shop-cards`, published: ['dark'], height: 480 },
  { name: 'audit', url: `${secure}/access?tab=audit` },
  { name: 'empty', url: `${secure}/groups` },
  { name: 'shop', url: `${shop}/?order=order-1042`, published: ['light'], height: 860 },
];

/**
 * @param {Shot} shot
 * @param {Look} look
 */
async function take({ name, url, seconds = 1, height = 800, isLong, prepare }, look) {
  const tab = await Tab.open(browser, url, { viewport: { width: 1280, height }, ...looks[look] });
  await tab.page.goto(url);
  if (url.startsWith(secure) && name !== 'login') await tab.logIn('admin');
  await prepare?.(tab);
  await setTimeout(1000 * seconds);
  await tab.page.screenshot({ path: join(directory, `console-${name}-${look}.png`), fullPage: isLong });
  await tab.close();
}

const producer = cluster.kafka('bank').producer({ transactionalId: 'nightly-settlement', transactionTimeout: 900_000 });
const finished = new AbortController();
try {
  const { stock: [{ sku }] } = await (await fetch(`${shop}/v1/stock`)).json();
  await fill();
  for (const id of ['order-1041', 'order-1042']) await order(id, sku, { Prefer: 'wait=10' });
  if (everything) await disturb(sku);
  const working = work(sku, finished.signal);
  for (const shot of shots.filter(({ name }) => chosen.length === 0 || chosen.includes(name))) {
    console.log(shot.name);
    await Promise.all((everything ? /** @type {Look[]} */ (Object.keys(looks)) : (shot.published ?? [])).map((look) => take(shot, look)));
  }
  finished.abort();
  await working;
} finally {
  finished.abort();
  await producer.disconnect();
  await Promise.all([browser.close(), cluster.stop(), secured.stop()]);
}
