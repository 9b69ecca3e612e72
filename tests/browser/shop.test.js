// The shop's page, and the story of one of its orders in the console.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { eventually } from './cluster.js';
import { setUp } from './setup.js';

const { cluster, open } = await setUp({});
const origin = await cluster.startShop(['--psp-delay', '1s']);

test('an order is placed and watched until it has shipped', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.waitFor(tab.page.locator('datalist:has(option) + label'));
  await tab.press('Place order');
  await tab.sees('order.submitted', 'SHIPPED', 'shipment.dispatched');
  const id = new URL(tab.page.url()).searchParams.get('order') ?? '';

  const story = await open(t);
  await eventually(async () => {
    // The confirmation follows the shipment, so the story may lack it at first.
    await story.visit('story', { id });
    await story.sees(/records in \d topics/);
    assert.equal(await story.page.getByText(/records in 6 topics/).count(), 1);
  });
  await story.sees('mail.sent', /caused by order.placed/);
  assert.equal(await story.page.locator('.timeline b').first().innerText(), 'order.submitted');

  await tab.fill({ Payment: 'declined:card_declined' });
  await tab.press('Place order');
  await tab.sees('DECLINED', 'card_declined');
  await tab.page.goBack();
  await tab.sees('SHIPPED');
});

test('each service shows its lag, and each button rebuilds its service', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  const services = ['order', 'payment', 'inventory', 'shipping', 'query'];
  for (const service of services) await tab.waitFor(tab.row(new RegExp(`^${service}`)).getByText('0 events'));
  assert.equal(await tab.page.getByRole('button', { name: 'Rebuild' }).count(), services.length);
  for (const service of services) {
    await tab.row(new RegExp(`^${service}`)).getByRole('button', { name: 'Rebuild' }).click();
    await tab.sees(new RegExp(`Rebuilt ${service} from [1-9]`));
  }
});

test('markup stays text, and a huge value is rejected', async (t) => {
  const markup = '<img class=injected src=x onerror=alert(1)>';
  const tab = await open(t, { origin, viewport: { width: 390, height: 800 } });
  await tab.page.goto(`./?order=${encodeURIComponent(markup)}`);
  await tab.sees('no such order');
  await tab.fill({ Customer: `${markup}\u202e`, Article: markup });
  await tab.press('Place order');
  await tab.sees('REJECTED', String.raw`${markup}\u202e`);
  await tab.fill({ Customer: 'W'.repeat(1_000_000) });
  await tab.press('Place order');
  await tab.sees('customerId: expected');
  assert.equal(await tab.page.locator('.injected').count(), 0);
  assert.equal(await tab.isTooWide(), false);
});

test('the page says when the shop is gone', async (t) => {
  const tab = await open(t, { origin });
  await tab.page.goto('./');
  await tab.sees('inventory');
  await cluster.kill('shop');
  await tab.sees('The server is not responding.');
});
