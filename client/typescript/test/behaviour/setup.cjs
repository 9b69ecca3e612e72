// TestTypeScript in tests/clients/polyglot runs these tests, with a plain node and a secured cluster.

const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const http = require('node:http');
const { pipeline } = require('node:stream');
const { text } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('stela-client');

const { STELA_HTTP, SECURED_HTTP, CERTS, PASSWORD } = process.env;
const cleanups = [];

jest.setTimeout(60_000);
afterEach(async () => {
  while (cleanups.length > 0) await cleanups.pop()();
});

function connect(options) {
  const client = new Client({ nodes: STELA_HTTP, ...options });
  cleanups.push(() => client.close());
  return client;
}

/** Connects to the secured cluster as a user who may read and write the topic and the queue "granted". */
function logIn(options) {
  return connect({ nodes: SECURED_HTTP, tls: { ca: readFileSync(`${CERTS}/ca.pem`) }, user: 'ada', password: PASSWORD, ...options });
}

/** Returns the address of a server that ends with the test. */
async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => server.close().closeAllConnections?.());
  return `127.0.0.1:${server.address().port}`;
}

/** Returns a new topic behind a proxy that records the requests. A test can set proxy.before to hold or answer them. */
async function watched(topicOptions, clientOptions) {
  const proxy = { requests: [], connections: 0, open: 0, headers: {} };
  const nodes = await listen(http.createServer(async (request, response) => {
    proxy.open++;
    response.once('close', () => proxy.open--);
    const seen = { method: request.method, url: request.url, body: await text(request).catch(() => '') };
    proxy.requests.push(seen);
    await proxy.before?.(seen, response);
    if (response.writableEnded || response.destroyed) return;
    http.request(`http://${STELA_HTTP}${seen.url}`, { method: seen.method, headers: request.headers }, (reply) => {
      pipeline(reply, response.writeHead(reply.statusCode, { ...reply.headers, ...proxy.headers }), () => {});
    }).on('error', () => response.destroy()).end(seen.body);
  }).on('connection', () => proxy.connections++));
  const warnings = [];
  const client = connect({ nodes, warn: (warning) => warnings.push(warning), ...clientOptions });
  const name = randomUUID();
  await connect().topic(name).create({ partitions: 1, ...topicOptions });
  return { client, topic: client.topic(name), name, nodes, proxy, warnings };
}

/** Calls the plain node without the client. */
async function api(path, method, body) {
  const response = await fetch(`http://${STELA_HTTP}/v1${path}`, { method, body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });
  const content = await response.text();
  if (!response.ok) throw new Error(content);
  return content && JSON.parse(content);
}

async function eventually(condition) {
  while (!(await condition())) await sleep(10, undefined, { ref: false });
}

/** Works on the queue with the topic's name until it has delivered some messages, and returns them. */
async function take(topic, count, handler, options) {
  const [stop, messages] = [new AbortController(), []];
  await topic.work(topic.name, (message) => {
    if (messages.push(message) === count) stop.abort();
    return handler?.(message);
  }, { signal: stop.signal, ...options });
  return messages;
}

/** Blocks the event loop without using the processor. */
const block = (milliseconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);

const times = (count, call) => Promise.all(Array.from({ length: count }, (_, i) => call(i)));

module.exports = { api, block, connect, eventually, listen, logIn, take, times, watched };
