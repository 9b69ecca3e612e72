// Other clients than the pages behind the manual's nginx, and the pages behind one with its defaults.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { password, programs } from './cluster.js';
import { startNginx } from './nginx.js';
import { event, setUp } from './setup.js';

/** @import { TestContext } from 'node:test' */

const { cluster, open } = await setUp({});
await cluster.api('POST', '/topics', { name: 'ledger', configs: { 'eventstore.tags': true } });
await cluster.api('POST', '/topics/ledger/streams/a%2Fb', [event('e1', 'opened'), event('e2', 'closed')]);

/**
 * @param {TestContext} t
 * @param {(example: string) => string} [edit]
 */
async function proxy(t, edit, origin = cluster.url()) {
  const nginx = await startNginx(origin, { edit });
  t.after(nginx.stop);
  return nginx;
}

/** @param {string} example */
const bare = (example) => example.replace(/^ *(large_|client_|proxy_(?!pass)).*/gm, '').replace(' http2', '');

/** @type {(program: string, args: string, certificate?: string) => Promise<string>} */
const run = async (program, args, certificate) => (await promisify(execFile)(join(programs, program), args.split(' '), { env: { SSL_CERT_FILE: certificate } })).stdout;

test("the command line verifies a proxy with the system's authorities", async (t) => {
  const { url, certificate } = await proxy(t);
  /** @param {string} args */
  const stela = (args) => run('stela', `${args} --http ${url}`, certificate);
  await stela('stream append ledger a/b --type reopened --data {}');
  assert.match(await stela('stream read ledger a/b'), /closed[^]*reopened/);
  assert.match(await stela('stream follow ledger --from 2 --limit 1'), /closed/);
  assert.match(await stela('cluster health'), /3/);
  await assert.rejects(run('stela', `stream read ledger a/b --http ${url}`), /does not trust the certificate/);
});

for (const [name, from, to] of /** @type {const} */ ([['at the root', '/stela/', '/'], ['that removes its path', ':9644;', ':9644/;']])) {
  test(`the console works behind a bare proxy_pass ${name}`, async (t) => {
    const { url } = await proxy(t, (example) => bare(example).replace(from, to));
    const tab = await open(t, { site: url });
    await tab.page.goto('./');
    await tab.follow('Topics');
    await tab.press('Create topic');
    await tab.fill({ Name: name.replaceAll(' ', '-') });
    await tab.press('Create');
    await tab.sees('The topic is created.');
    await tab.page.evaluate((Authorization) => fetch('session', { method: 'POST', headers: { Authorization } }), `Basic ${btoa(`ada:${password}`)}`);
    assert.deepEqual((await tab.page.context().cookies()).map((c) => [c.secure, c.path]), [[true, new URL(`${url}/console`).pathname]]);
  });
}

test('a page that cannot work names what is missing', async (t) => {
  const withoutPrefix = await open(t, { site: (await proxy(t, bare)).url });
  await withoutPrefix.page.goto('./');
  await withoutPrefix.sees('X-Forwarded-Prefix');
  const { url } = await proxy(t, (example) => example.replace(' ssl http2', ''));
  const withoutTLS = await open(t, { site: url.replace('127.0.0.1', 'rebound.test') });
  await withoutTLS.page.goto('./');
  await withoutTLS.sees('--allowed-hosts');
});

test("the shop's command line reaches its gateway", async (t) => {
  const { url, certificate } = await proxy(t, undefined, await cluster.startShop());
  assert.match(await run('shop', `stock show --gateway ${url}`, certificate), /BOOK/);
});
