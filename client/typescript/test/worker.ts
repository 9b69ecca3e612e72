// A worker of `make endurance`, which appends one result for each job.

import { readFileSync } from 'node:fs';
import { Client } from 'stela-client';

const { NODES, CERTS = '.', PASSWORD } = process.env;
const client = new Client({ nodes: NODES, source: '/workers', tls: { ca: readFileSync(`${CERTS}/ca.pem`) }, user: 'app', password: PASSWORD });
const stop = new AbortController();
process.once('SIGTERM', () => stop.abort());

await client.topic<number>('jobs').work('workers', async (job) => {
  await client.topic('results').stream(String(job.json())).handle('job', () => [{ type: 'typescript' }]);
}, { signal: stop.signal });
await client.close();
