import { Client } from 'stela-client';

const client = new Client({ nodes: ['127.0.0.1:9644'], source: '/bank' });
const ledger = client.topic('ledger');
await ledger.create();

const account = ledger.stream('ada');
await account.append('none', [{ id: 'opening', type: 'moved', data: { amount: 100 } }]);

// However often you run this, and wherever, the withdrawal happens once.
await account.handle('withdrawal-1', (history) => {
  if (history.reduce((sum, event) => sum + event.data.amount, 0) < 30) throw new Error('no funds');
  return [{ type: 'moved', data: { amount: -30 } }];
});

for await (const event of account.read()) console.log(event.version, event.data.amount);
await client.close();
