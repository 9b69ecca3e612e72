// Appends and reads with the types that openapi-typescript generates.

import assert from 'node:assert/strict';

import createClient from 'openapi-fetch';

import type { operations, paths } from './api.js';

const client = createClient<paths>({ baseUrl: process.argv[2] });
const route = '/v1/topics/{topic}/streams/{stream}';
const path = { topic: 'orders', stream: 'typescript' };
const body: operations['append']['requestBody']['content']['application/json'] = [
  { specversion: '1.0', id: 'a1', type: 'order.placed', source: '/me', channel: 'web', data: { total: 12900 } },
];

const appended = await client.POST(route, { params: { path, header: { 'Expected-Version': 'none' } }, body });
assert.equal(appended.data?.lastVersion, 0);
const atomic = await client.POST('/v1/topics/{topic}/append', { params: { path }, body: { events: [{ ...body[0], id: 'a2', partitionkey: path.stream }] } });
assert.equal(atomic.data?.versions[path.stream], 1);

const { data: events } = await client.GET(route, { params: { path } });
assert.ok(Array.isArray(events));
assert.deepEqual(events.map(({ data }) => data), [{ total: 12900 }, { total: 12900 }]);
