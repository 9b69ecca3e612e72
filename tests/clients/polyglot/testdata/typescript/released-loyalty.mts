// A new service for the running shop: customers earn points for their orders, and a badge for the third.

import { Client } from 'stela-client';

interface OrderPlaced {
  orderId: string;
  customerId: string;
  totalMinor: number;
}

const client = new Client({ nodes: process.env.STELA_HTTP, source: '/services/loyalty' });
const loyalty = client.topic('loyalty');
await loyalty.create();

const stop = new AbortController();
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => stop.abort());

// The queue remembers the progress, and divides the orders among any number of instances.
await client.topic<OrderPlaced>('order-events').work('loyalty', async (message) => {
  if (String(message.headers.ce_type) !== 'order.placed' || !message.value) return;
  const { orderId, customerId, totalMinor } = message.json();
  if (!customerId) return;
  const earned = { type: 'points.earned', data: { orderId, points: Math.floor(totalMinor / 100) } };
  // The order's id is the command's id, so a repeated message earns nothing.
  await loyalty.stream(customerId).handle(orderId, (history) => (history.length === 2 ? [earned, { type: 'badge.awarded' }] : [earned]));
  console.log(`order ${JSON.stringify(orderId)} has earned ${earned.data.points} points`);
}, { signal: stop.signal });
await client.close();
