const { once } = require('node:events');
const net = require('node:net');
const { pipeline, Readable } = require('node:stream');
const { api, block, eventually, listen, logIn, take, times, watched } = require('./setup.cjs');
const { stopTime } = require('./time.cjs');

test('a burst uses a bounded number of connections', async () => {
  const { topic, proxy } = await watched();
  await times(400, (i) => topic.send(i, 'a'));
  expect(proxy.connections).toBeLessThanOrEqual(32);
  expect(await topic.stream('a').handle('count', () => [])).toMatchObject({ version: 399 });
});

test('a job whose connection ends during the handshake is sent again', async () => {
  let connections = 0;
  const [host, port] = process.env.SECURED_HTTP.split(':');
  const nodes = await listen(net.createServer((socket) => {
    if (++connections <= 2) socket.destroy();
    else pipeline(socket, net.connect(port, host), socket, () => {});
  }));
  await logIn({ nodes }).topic('inbox').send(1);
  expect(connections).toBe(3);
});

test('only the jobs that have reached a frozen node have an unknown outcome', async () => {
  const { topic, proxy } = await watched({}, { connections: 1, timeout: 1000 });
  const time = stopTime();
  proxy.before = (_, response) => {
    time.resume();
    return once(response, 'close');
  };
  expect(await times(3, (i) => topic.send(i, { id: `job-${i}` }).catch((error) => [error.name, error.id]))).toEqual([
    ['OutcomeUnknownError', 'job-0'], ['UnavailableError', undefined], ['UnavailableError', undefined],
  ]);
  await eventually(() => proxy.open === 0);
});

test('neither a blocked event loop nor a moving line uses up the timeout', async () => {
  const { topic, proxy } = await watched({}, { connections: 1, timeout: 2000 });
  const time = stopTime();
  proxy.before = (_, response) => {
    const isFirst = proxy.requests.length === 1;
    if (isFirst) block(2100); // The request's timer is due after this.
    time.skip(isFirst ? 2100 : 100);
    response.end();
  };
  await times(22, (i) => topic.send(i));
  expect(proxy.requests).toHaveLength(22);
});

test('a worker does not wait behind calls', async () => {
  const { topic, name, proxy } = await watched({}, { connections: 1 });
  await topic.send(1);
  proxy.before = ({ url }, response) => url.endsWith('/records') && once(response, 'close');
  const onEnd = jest.fn();
  await take(topic, 1, () => void topic.send(2).then(onEnd, onEnd));
  expect(onEnd).not.toHaveBeenCalled();
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 1 });
});

test.each(Object.entries({
  'its signal aborts': (_, stop) => stop.abort(),
  'its Readable is destroyed': (readable) => readable.destroy(),
  'its pipeline fails': (readable) => readable.on('error', () => {}).destroy(new Error('gone')),
}))('a quiet subscription gives up its connection when %s', async (_, cancel) => {
  const { topic, proxy } = await watched({}, { connections: 1 });
  await topic.send(1, 'a');
  const stop = new AbortController();
  const readables = [topic, topic.stream('a')].map((source) => Readable.from(source.subscribe({ signal: stop.signal })));
  await Promise.all(readables.map((readable) => once(readable, 'data')));
  expect(proxy.open).toBe(2);
  for (const readable of readables) cancel(readable, stop);
  await eventually(() => proxy.open === 0);
});
