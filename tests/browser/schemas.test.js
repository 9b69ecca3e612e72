// Records with schemas, against the recorded responses of Karapace.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, test } from 'node:test';

import { setUp } from './setup.js';

/** @import { AddressInfo } from 'node:net' */

/** @type {{ responses: Record<string, unknown>, records: { key: string, value: string }[] }} */
const { responses, records } = JSON.parse(readFileSync(new URL('../../internal/testkit/testregistry/testdata/karapace.json', import.meta.url), 'utf8'));
const registry = createServer((request, response) => {
  const body = responses[request.url?.split('?')[0] ?? ''];
  response.writeHead(body ? 200 : 404, { Connection: 'close' }).end(JSON.stringify(body));
}).listen(0, '127.0.0.1');
await once(registry, 'listening');
after(() => registry.close());
process.env.STELA_SCHEMA_REGISTRY = `http://127.0.0.1:${/** @type {AddressInfo} */ (registry.address()).port}`;

const { cluster, open } = await setUp({});

test('records are decoded, searched by a field, and downloaded as bytes', async (t) => {
  await cluster.api('POST', '/topics', { name: 'orders', partitions: 1 });
  const lines = records.map(({ key, value }) => ({ keyBase64: key, valueBase64: value }));
  await cluster.api('POST', '/topics/orders/records', [...lines, { key: 'unknown', valueBase64: 'AAAAAQD/' }]);
  const tab = await open(t);
  await tab.visit('topic', { name: 'orders' });
  await tab.expand('order-1');
  await tab.expand('not decoded');
  await tab.sees('Avro, schema', '"id": 9007199254740993', '"name": "<b>"', 'schema 256: the schema registry does not have it', '00 00 00 01 00 ff');

  await tab.fill({ Field: 'state=paid' });
  await tab.press('Search');
  await tab.sees('the whole field must equal "paid"');
  await tab.fill({ Field: 'state=PAID' });
  await tab.press('Search');
  await tab.sees('1 match in all 4 records', '1 record could not be decoded, so matches may be missing');
  const [download] = await Promise.all([tab.page.waitForEvent('download'), tab.press('Download')]);
  const saved = JSON.parse(readFileSync(await download.path(), 'utf8'));
  assert.deepEqual([saved.valueBase64, saved.valueDecoded], [records[0]?.value, undefined]);
  await tab.sees('The download lacks');

  await tab.expand('order-1');
  await tab.follow('Story of the decoded key');
  await tab.waitFor(tab.page.locator('.timeline').getByText('"state":"PAID"'));
});

test('an opened event of a stream is decoded', async (t) => {
  await cluster.api('POST', '/topics', { name: 'events', partitions: 3, configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics/events/records', [{ key: 'a&b', valueBase64: records[1]?.value }]);
  const tab = await open(t);
  await tab.visit('stream', { topic: 'events', key: 'a&b' });
  await tab.expand('version 0');
  await tab.sees('Protobuf, schema', '18446744073709551615');
});

test('an opened event is decoded if a header names its schema', async (t) => {
  const framed = Buffer.from(records[0]?.value ?? '', 'base64');
  const headers = [{ name: '__value_schema_id', valueBase64: framed.subarray(0, 5).toString('base64') }];
  await cluster.api('POST', '/topics/events/records', [
    { key: 'by-header', valueBase64: framed.subarray(5).toString('base64'), headers },
    { key: 'by-header', valueBase64: '/wH+' },
  ]);
  const tab = await open(t);
  await tab.visit('stream', { topic: 'events', key: 'by-header' });
  await tab.expand('version 0');
  await tab.sees('Avro, schema', '"id": 9007199254740993');
  await tab.expand('version 1');
  await tab.sees('ff 01 fe');
  assert.doesNotMatch(await tab.text(), /not decoded/);
});
