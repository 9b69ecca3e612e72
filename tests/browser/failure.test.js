// The console while nodes are killed.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { event, setUp } from './setup.js';

const { cluster, open } = await setUp({});
await cluster.api('POST', '/topics', { name: 'orders', partitions: 6 });
await cluster.api('POST', '/topics', { name: 'ledger', configs: { 'eventstore.enable': true } });
await cluster.api('POST', '/topics/ledger/streams/ada', [event('e1', 'opened')]);
await cluster.api('PUT', '/groups/billing/offsets', { topic: 'orders', partitions: [{ partition: 0, to: 0 }] });

test('every page and action works without the leader', async (t) => {
  const { controller } = await cluster.api('GET', '/cluster');
  const origin = cluster.url(controller === 2 ? 3 : 2);
  const [overview, tail, tab] = [await open(t, { origin }), await open(t, { origin }), await open(t, { origin })];
  await overview.page.goto('./');
  await overview.sees('All 3 nodes are ready');
  await tail.visit('topic', { name: 'orders', live: 'on' });
  await tail.sees('The topic has no messages.');

  await cluster.kill(controller);
  await overview.sees(`Node ${controller} is unreachable, and the other nodes serve all partitions.`, 'Start it again', '2 of 3');
  for (let partition = 0; partition < 6; partition++) {
    await tab.visit('topic', { name: 'orders' });
    await tab.press('Produce');
    await tab.fill({ Value: `written-${partition}`, Partition: String(partition) });
    await tab.press('Produce');
    await tail.sees(`written-${partition}`);
  }
  await tab.follow('Topics');
  await tab.press('Create topic');
  await tab.fill({ Name: 'meanwhile' });
  await tab.press('Create');
  await tab.sees('The topic is created.');
  await tab.follow('Configs');
  await tab.press('Edit retention.ms');
  await tab.fill({ Value: '7200000' });
  await tab.press('Save');
  await tab.sees('retention.ms is changed.');
  await tab.follow('Partitions');
  await tab.press('Add partitions');
  await tab.confirm('meanwhile', 'Add partitions');
  await tab.sees('The partitions are added.');
  await tab.press('Delete');
  await tab.confirm('meanwhile', 'Delete topic');
  await tab.sees('is deleted');
  await tab.follow('Groups');
  await tab.follow('billing');
  await tab.press('Reset offsets');
  await tab.fill({ 'Reset to': 'latest' });
  await tab.sees('The group will skip 1 record and start with 0 records to read in 5 partitions without an offset.');
  await tab.confirm('billing', 'Reset offsets');
  await tab.sees('The offsets are reset.');
  await tab.press('Delete');
  await tab.confirm('billing', 'Delete group');
  await tab.sees('The group billing is deleted.');
  await tab.visit('topic', { name: 'orders', text: 'written-3' });
  await tab.sees('1 match in all 6 records.');
  const [file] = await Promise.all([tab.page.waitForEvent('download'), tab.press('Download')]);
  assert.equal(file.suggestedFilename(), 'orders.jsonl');
  await tab.follow('Streams');
  await tab.follow('ada');
  await tab.follow('Story across all topics');
  await tab.sees('1 record in 1 topic.');
  await tab.follow('Transactions');
  await tab.sees('No transaction is open');
  await tab.follow('Access');
  await tab.sees('Authentication is off');

  await cluster.startNode(controller);
  await overview.sees('All 3 nodes are ready');
});

test('a page whose node is killed points to the others, and carries on after its return', async (t) => {
  const tab = await open(t, { origin: cluster.url(3) });
  await tab.visit('stream', { topic: 'ledger', key: 'ada' });
  await tab.sees(/^live$/);
  const topics = await open(t, { origin: cluster.url(3) });
  await topics.visit('topics');
  await topics.sees('ledger');
  const overview = await open(t, { origin: cluster.url(3) });
  await overview.page.goto('./');
  await overview.sees('All 3 nodes are ready');
  await cluster.kill(3);
  await topics.sees('The server is not responding.', 'The same page on other nodes:', 'may be out of date');
  await overview.sees('may be out of date');
  assert.doesNotMatch(await overview.text(), /ready/);
  await eventually(() => cluster.api('POST', '/topics/ledger/streams/ada', [event('e2', 'deposited')]));
  await cluster.startNode(3);
  await tab.sees('deposited');
  assert.equal(await tab.page.locator('.record').count(), 2);
  await topics.page.getByRole('alert').waitFor({ state: 'detached' });
  await overview.sees('All 3 nodes are ready');
});

test('a page whose node hangs is marked as old, and an error goes with its cause', async (t) => {
  const tab = await open(t);
  await tab.visit('topics');
  await tab.sees('ledger');
  await tab.page.route('**/v1/topics?*', () => undefined);
  await tab.sees('The server is slow to respond.', 'may be out of date');

  await tab.page.route('**/schema-registry/**', (route) => route.fulfill({ status: 500, json: { title: 'a passing fault' } }));
  await tab.follow('Schemas');
  await tab.sees('A passing fault.');
  await tab.page.unrouteAll();
  await tab.sees('The built-in schema registry is off.');
  assert.doesNotMatch(await tab.text(), /passing fault/);
});

test('a change whose response is lost has an unknown outcome', async (t) => {
  const tab = await open(t);
  await tab.visit('topic', { name: 'orders' });
  await tab.press('Produce');
  await tab.page.route('**/records', (route) => route.fetch().then(() => route.abort()));
  await tab.press('Produce');
  await tab.sees('The outcome is unknown.', 'The record may have been stored.');
});

test('the overview shows how far a node is in draining, joining and leaving', async (t) => {
  const tab = await open(t);
  await tab.page.goto('./');
  await eventually(() => cluster.stela(['cluster', 'drain', '2']));
  await tab.sees(/^draining leads 0 of \d+ shards$/);
  await cluster.stela(['cluster', 'resume', '2']);
  await tab.sees('All 3 nodes are ready');
  assert.doesNotMatch(await tab.text(), /draining/);

  // An empty node joins or leaves between two polls, so the test gives the page such a response.
  const health = await cluster.api('GET', '/cluster/health');
  Object.assign(health.nodes[1], { role: 'joining', votes: 1 });
  Object.assign(health.nodes[2], { role: 'leaving', votes: 2 });
  await tab.page.route('**/cluster/health', (route) => route.fulfill({ json: health }));
  await tab.sees(`joining votes in 1 of ${health.shards.length} shards`, `leaving votes in 2 of ${health.shards.length} shards`);
});

test('without a majority, the overview says so and a change fails with the cause', async (t) => {
  const tab = await open(t);
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await tab.page.goto('./');
  await tab.sees('Nodes 2 and 3 are unreachable, so this node has no majority and takes no writes.');
  await tab.visit('topic', { name: 'orders' });
  await tab.press('Produce');
  await tab.press('Produce');
  await tab.waitFor(tab.page.getByRole('dialog').getByRole('alert'));
});

test('an open node refuses a foreign name that resolves to it', async (t) => {
  const tab = await open(t, { site: cluster.url().replace('127.0.0.1', 'rebound.test') });
  for (const url of ['/console', '/console/v1/topics']) assert.equal((await tab.page.goto(url))?.status(), 403, url);
});
