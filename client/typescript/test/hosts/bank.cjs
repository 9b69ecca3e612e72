// A bank in Express, with commands, subscriptions and a worker on one client. TestHosts in tests/clients/polyglot runs it.

const express = require('express');
const { Client } = require('stela-client');

const client = new Client({ nodes: process.env.STELA_HTTP, source: '/bank' });
const ledger = client.topic('ledger');
const jobs = client.topic('jobs');

class NoFunds extends Error {}

function withdraw(history) {
  if (history.reduce((sum, event) => sum + event.data.amount, 0) < 30) throw new NoFunds();
  return [{ type: 'moved', data: { amount: -30 } }];
}

async function mail(message) {
  const response = await fetch(`${process.env.MAIL_URL}/${message.id}`, { signal: message.signal });
  if (!response.ok) throw new Error(`the mail server has responded with ${response.status}`);
}

const app = express();
app.get('/ready', (_, response) => response.end());
app.post('/withdraw/:account/:id', async ({ params }, response) => response.json(await ledger.stream(params.account).handle(params.id, withdraw)));
app.post('/jobs/:id', async ({ params }, response) => response.json(await jobs.send({ to: 'ada' }, { id: params.id })));
app.get('/follow/:account', async ({ params }, response) => {
  const gone = new AbortController();
  response.once('close', () => gone.abort());
  for await (const event of ledger.stream(params.account).subscribe({ signal: gone.signal })) response.write(`${event.data.amount}\n`);
});
app.use((error, _, response, next) => (error instanceof NoFunds ? response.sendStatus(409) : next(error)));

/** Serves until the process gets SIGTERM. */
exports.serve = async () => {
  const stop = new AbortController();
  process.once('SIGTERM', () => stop.abort());
  await ledger.create();
  await jobs.create({ retention: 3_600_000 });
  const server = app.listen({ host: '127.0.0.1', port: process.env.PORT, backlog: 1024 });
  await jobs.work('mailers', mail, { signal: stop.signal });
  await new Promise((resolve) => server.close(resolve));
  await client.close();
};

if (require.main === module) exports.serve();
