// The pages of the built-in schema registry.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { setUp } from './setup.js';

const { cluster, open } = await setUp({ secure: true });

/**
 * @param {string} subject
 * @param {string} type
 * @param {string} schema
 * @param {...string} flags
 */
function register(subject, type, schema, ...flags) {
  return eventually(() => cluster.stela(['schema', 'register', subject, '-', '--type', type, ...flags], schema));
}

/**
 * @param {string} name
 * @param {...object} fields
 */
function record(name, ...fields) {
  return JSON.stringify({ type: 'record', name, fields });
}

test('the page says how to turn the registry on, and then how to register a schema', async (t) => {
  const tab = await open(t, { user: 'admin' });
  await tab.follow('Schemas');
  await tab.sees('stela cluster config set schema.registry.enable=true');
  await cluster.stela(['cluster', 'config', 'set', 'schema.registry.enable=true']);
  await eventually(() => cluster.stela(['schema', 'list']));
  await tab.follow('Schemas');
  await tab.sees('stela schema register');
});

test('subjects lead to their versions and references', async (t) => {
  const customer = { name: 'customer', type: 'Customer' };
  await register('Customer', 'avro', record('Customer', { name: 'name', type: 'string' }));
  await register('orders-value', 'avro', record('Order', customer), '-r', 'Customer');
  await register('orders-value', 'avro', record('Order', customer, { name: 'coupon', type: 'string', default: '' }), '-r', 'Customer');
  await register('salaries-value', 'protobuf', 'syntax = "proto3"; message Salary { int64 cents = 1; }');
  await cluster.stela(['schema', 'compatibility', 'orders-value', '--set', 'FULL_TRANSITIVE']);
  const tab = await open(t, { user: 'admin' });
  await tab.follow('Schemas');
  await tab.waitFor(tab.row(/salaries-value\s*Protobuf\s*1/));
  await tab.follow('orders-value');
  await tab.sees('"name": "coupon"', 'FULL_TRANSITIVE');
  await tab.follow('Version 1');
  await tab.waitFor(tab.page.locator('[aria-current]', { hasText: 'Version 1' }));
  assert.doesNotMatch(await tab.text(), /coupon/);
  await tab.follow('Customer');
  await tab.sees('"type": "string"', 'BACKWARD');
  await tab.visit('subject', { name: 'missing' });
  await tab.waitFor(tab.page.getByRole('alert').filter({ hasText: 'missing' }));
});

test('a restricted user sees only the subjects of her topics, and the session changes nothing', async (t) => {
  await cluster.addUser('alice');
  await cluster.stela(['acl', 'allow', 'alice', 'read', 'delete', '--topic', 'orders']);
  const tab = await open(t, { user: 'alice' });
  await tab.follow('Schemas');
  await tab.sees('orders-value');
  assert.doesNotMatch(await tab.text(), /salaries/);
  await tab.follow('orders-value');
  await tab.sees('"name": "coupon"');
  await tab.visit('subject', { name: 'salaries-value' });
  await tab.sees('may not Read');
  assert.doesNotMatch(await tab.text(), /cents/);
  const url = `${tab.site}/console/schema-registry/subjects/~orders-value`;
  assert.ok(await tab.page.evaluate(async (url) => !(await fetch(url, { method: 'DELETE' })).ok, url));
  assert.match(await cluster.stela(['schema', 'list']), /orders-value/);
});

test('hostile names and schemas stay text', async (t) => {
  const markup = `"'><img class=injected src=x onerror=alert(1)></script>{{7*7}}`;
  const hostile = `${markup}\u202e/../?#%${'W'.repeat(150)}`;
  await register(hostile, 'json', JSON.stringify({ title: markup, description: `\u202e${'W'.repeat(100_000)}` }));
  await register('..', 'protobuf', `// ${markup}\u202e\nsyntax = "proto3"; message Dots {}`);
  const tab = await open(t, { user: 'admin' });
  for (const [view, name] of /** @type {[string, string][]} */ ([['schemas', ''], ['subject', hostile], ['subject', '..']])) {
    await tab.visit(view, { name });
    await tab.sees('<img class=injected', view === 'subject' ? 'Version 1' : 'Latest version');
    assert.equal(await tab.page.locator('.injected').count(), 0);
    assert.doesNotMatch(`${await tab.text()} ${await tab.page.title()}`, /\u202e/);
    for (const width of [390, 1280]) {
      await tab.page.setViewportSize({ width, height: 800 });
      assert.equal(await tab.isTooWide(), false, `${view} is wider than ${width}`);
    }
  }
});
