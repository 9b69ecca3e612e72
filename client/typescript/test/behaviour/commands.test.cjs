const { api, connect, eventually, times, watched } = require('./setup.cjs');
const { stopTime, watchPauses } = require('./time.cjs');

const events = (...values) => values.map((n) => ({ type: 't', data: { n } }));

/** Returns what a command sees, and then spoils it. */
async function seen(topic, key, options) {
  let values;
  await topic.stream(key).handle('look', (history) => {
    const own = history.splice(0).filter(({ type }) => type === 't');
    values = own.map(({ data }) => data.n++);
    return [];
  }, options);
  return values;
}

const starts = (proxy) => proxy.requests.filter(({ method }) => method === 'GET').map(({ url }) => Number(/from=(\d+)/.exec(url)?.[1] ?? 0));

async function remembered(options) {
  const all = await watched({}, options);
  await all.topic.stream('a').append('none', events(1, 2));
  await seen(all.topic, 'a');
  return all;
}

test('a command reads only the events that the client has not seen', async () => {
  const { client, name, proxy } = await remembered();
  await connect().topic(name).stream('a').append(1, events(3));
  expect(await seen(client.topic(name), 'a')).toEqual([1, 2, 3]);
  expect(await seen(client.topic(name), 'a')).toEqual([1, 2, 3]);
  expect(starts(proxy)).toEqual([0, 2, 3]);
});

test.each([[0, [0, 0, 0, 0]], [15_000, [0, 1, 0, 0]], [25_000, [0, 1, 0, 1]]])('the cache stays within %d bytes', async (cacheBytes, want) => {
  const { topic, proxy } = await watched({}, { cacheBytes });
  for (const key of 'ab') await topic.stream(key).append('none', events('x'.repeat(10_000)));
  for (const key of 'aaba') await seen(topic, key);
  expect(starts(proxy)).toEqual(want);
});

test.each([['a truncation', '?before=1', [2]], ['an erasure', '?before=end&erase=true', []]])('a command notices %s', async (_, query, rest) => {
  const { topic, name } = await remembered();
  await api(`/topics/${name}/streams/a${query}`, 'DELETE');
  await expect(seen(topic, 'a')).rejects.toMatchObject({ kind: 'stream-truncated' });
  expect(await seen(topic, 'a', { allowTruncated: true })).toEqual(rest);
});

test.each([[[]], [[7]], [[7, 8, 9]]])('a command notices a recreated topic with the events %j', async (values) => {
  const { topic, name } = await remembered();
  await api(`/topics/${name}`, 'DELETE');
  await topic.create({ partitions: 1 });
  await topic.stream('a').append('none', events(...values));
  expect(await seen(topic, 'a')).toEqual(values);
});

test.each(['"1-restored"', ''])('a command reads everything again when the entity tag becomes %j', async (etag) => {
  const { topic, proxy } = await remembered();
  proxy.headers = { etag };
  expect(await seen(topic, 'a')).toEqual([1, 2]);
  expect(starts(proxy)).toEqual([0, 2, 0]);
});

test('concurrent commands on one stream all succeed', async () => {
  const { topic } = await watched();
  await times(50, (i) => topic.stream('a').handle(String(i), (history) => events(history.length)));
  expect(await seen(topic, 'a')).toEqual([...Array(50).keys()]);
});

/** Starts commands that all make their first decision on the empty stream, and returns the number of decisions. */
async function compete(topic, count, beforeLaterDecision) {
  let decisions = 0;
  await times(count, (i) => topic.stream('a').handle(String(i), async () => {
    await (++decisions <= count ? eventually(() => decisions >= count) : beforeLaterDecision?.());
    return events(i);
  }));
  return decisions;
}

test('competing commands keep their turns while requests are slow', async () => {
  const { topic, proxy } = await watched();
  const [time, endPauses] = [stopTime(), watchPauses()];
  proxy.before = ({ method }) => {
    if (method === 'GET') time.skip(10_000);
    endPauses();
  };
  expect(await compete(topic, 8)).toBe(8 + 7);
});

test('a slow decision does not stop the other commands', async () => {
  const { topic } = await watched();
  stopTime();
  let deciding = 0;
  await compete(topic, 3, () => ++deciding === 1 && eventually(() => deciding > 1));
  expect(await seen(topic, 'a')).toHaveLength(3);
});
