const { AsyncLocalStorage } = require('node:async_hooks');
const { setTimeout: sleep } = require('node:timers/promises');
const { Reject } = require('stela-client');
const { api, block, connect, eventually, logIn, take, times, watched } = require('./setup.cjs');
const { stopTime, waitWithoutLimit, watchKeeper, watchPauses, watchTimers } = require('./time.cjs');

const hour = 3_600_000;
const configsOf = async (path) => Object.fromEntries((await api(path)).configs.map(({ name, value }) => [name, value]));

test('a job has its id, key, headers and delay', async () => {
  const { topic, name } = await watched({ retention: 2 * hour });
  await topic.send('later', { delay: hour });
  const id = await topic.send('now', { key: 'k', headers: { text: 'ü', bytes: Uint8Array.of(255), absent: undefined } });
  await topic.send('again', { id });
  await api(`/topics/${name}/records`, 'POST', 'foreign');
  const messages = await take(topic, 3);
  expect(messages.map((message) => [message.json(), message.id])).toEqual([['now', id], ['again', id], ['foreign', `${name}/0/3`]]);
  expect(messages[0]).toMatchObject({ key: Buffer.from('k'), headers: { text: Buffer.from('ü'), bytes: Buffer.of(255) } });
  expect(await api(`/queues/${name}`)).toMatchObject({ delayed: 1, accepted: 3 });
  expect((await api(`/topics/${name}`)).configs).toEqual({ 'retention.ms': String(2 * hour) });
});

test('a delay is not ignored in silence', async () => {
  const { topic, warnings } = await watched();
  await times(2, (i) => topic.send(i, { delay: hour }));
  await take(topic, 2, undefined, { configs: { 'share.delays.enable': 'false' } });
  expect(warnings.filter((warning) => warning.includes('--delays'))).toHaveLength(1);
  await expect(topic.send(3, { delay: hour })).rejects.toMatchObject({ kind: 'delay-ignored' });
});

test('back-off and dead letters are options', async () => {
  const { topic, name } = await watched({ retention: hour });
  const [deadLetters, copies] = [`dlq.own-${name}`, 'errors.deadletterqueue.copy.record.enable'];
  await topic.send(1);
  await take(topic, 1, () => Promise.reject(new Reject()), { backoff: 5, maxBackoff: 50, deadLetters });
  expect(await configsOf(`/queues/${name}`)).toMatchObject({ 'share.retry.backoff.ms': '5', 'share.retry.backoff.max.ms': '50', [copies]: 'true' });
  expect((await api(`/topics/${deadLetters}`)).configs).toMatchObject({ 'errors.deadletterqueue.group.enable': 'true' });

  await api(`/queues/${name}`, 'PUT', { configs: { [copies]: 'false' } });
  await topic.work(name, () => {}, { deadLetters, signal: AbortSignal.abort() });
  expect(await configsOf(`/queues/${name}`)).toMatchObject({ 'share.retry.backoff.ms': '5', [copies]: 'false' });
  await topic.work(name, () => {}, { deadLetters: false, signal: AbortSignal.abort() });
  expect((await api(`/queues/${name}`)).deadLetterTopic).toBeFalsy();
});

test('create needs a permission only for a missing topic', async () => {
  await logIn().topic('inbox').create();
  await expect(logIn().topic('missing').create()).rejects.toMatchObject({ kind: 'not-authorized', message: expect.stringMatching(/create/i) });
});

test('a blocking job is acknowledged before the next one starts', async () => {
  waitWithoutLimit();
  const { topic, proxy } = await watched();
  await times(3, (i) => topic.send(i));
  const accepted = [];
  await take(topic, 3, () => {
    accepted.push(proxy.requests.filter(({ body }) => body.includes('accept')).length);
    block(60);
  });
  expect(accepted).toEqual([0, 1, 2]);
});

test('jobs run once although the event loop is blocked for longer than their lock', async () => {
  const warn = jest.fn();
  const topic = logIn({ warn }).topic('granted');
  await times(16, (i) => topic.send(i));
  const [time, keeper, endPauses] = [stopTime(), watchKeeper(), watchPauses()];
  const waiting = [];
  const taken = take(topic, 16, () => new Promise((resolve) => waiting.push(resolve)), { drainTimeout: Infinity });
  try {
    await eventually(() => waiting.length === 16 && keeper.reportedLocks() === 16);
    for (let i = 0; i < 4; i++) { // The queue's locks last for an hour.
      time.skip(0.6 * hour);
      expect(keeper.blockFor(0.6 * hour)).toBe(16);
    }
    endPauses();
    await eventually(() => keeper.reportedLocks() === 32);
  } finally {
    for (const finish of waiting) finish();
  }
  expect((await taken).filter(({ signal }) => signal.aborted)).toEqual([]);
  expect(warn).not.toHaveBeenCalled();
});

test('a job that succeeds after the drain timeout is accepted', async () => {
  const { topic, name } = await watched();
  await times(2, (i) => topic.send(i));
  let interruption;
  // The first handler returns early, and the second ends at the same time without a look at its own signal.
  await take(topic, 2, (message) => (interruption ??= sleep(hour, undefined, { signal: message.signal }).catch(() => {})), { drainTimeout: 0 });
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 1, backlog: 1, inFlight: 0, retried: 0 });
});

test('closing the client costs a running job no attempt', async () => {
  waitWithoutLimit();
  const { client, topic, name } = await watched();
  await topic.send(1);
  await topic.work(name, () => client.close().then(() => topic.send(2)));
  expect(await api(`/queues/${name}`)).toMatchObject({ backlog: 1, inFlight: 0, retried: 0 });
});

test("only an outage of the worker's own cluster costs no attempt", async () => {
  stopTime(); // A call gives up at its first 429, because the wait for a retry would take the whole timeout.
  const { topic, name, nodes, proxy } = await watched({}, { timeout: 1000 });
  await topic.send(1);
  proxy.before = ({ url }, response) => url.endsWith('/records') && response.writeHead(429).end();
  const targets = [topic, connect({ nodes, timeout: 1000 }).topic(name)];
  const messages = await take(topic, 3, () => targets.shift()?.send(2), { backoff: 0 });
  expect(messages.map(({ deliveries }) => deliveries)).toEqual([1, 1, 2]);
});

test('a worker outlasts a broken logger and an unprintable error', async () => {
  const fallback = jest.spyOn(console, 'warn').mockImplementation(() => {});
  const { topic, name } = await watched({}, { warn: () => JSON.parse('broken') });
  await topic.send(1);
  await take(topic, 2, ({ deliveries }) => deliveries === 1 && Promise.reject(Object.create(null)), { backoff: 0 });
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 1 });
  expect(fallback).toHaveBeenCalled();
  fallback.mockRestore();
});

/** Works through jobs that all fail in their only attempt, and returns the errors in their dead letters by the jobs' values. */
async function lettersOf(handlers, options) {
  const { topic, name } = await watched({ retention: hour });
  const count = Object.keys(handlers).length;
  for (const job in handlers) await topic.send(job);
  await take(topic, count, (message) => handlers[message.json()](message), { configs: { 'share.delivery.count.limit': '1' }, ...options });
  await eventually(async () => (await api(`/queues/${name}`)).deadLetters === count);
  const { messages } = await api(`/topics/dlq.${name}/queues/${name}/messages`);
  return Object.fromEntries(messages.map(({ value, error }) => [JSON.parse(value), error]));
}

test('a dead letter names the cause', async () => {
  const [full, loop, headers] = [new Error('mailbox is full'), new Error('mailbox is full'), { authorization: 'hush' }];
  loop.cause = loop;
  const thrown = {
    cause: new TypeError('fetch failed', { cause: new Error('cannot send', { cause: full }) }),
    long: new Error('x'.repeat(5000), { cause: full }),
    deep: Array.from({ length: 50 }).reduce((cause, _, i) => new Error(`layer ${i}`, { cause }), full),
    aggregate: new AggregateError([new Error('other'), full]),
    code: Object.assign(new Error(), { code: 'mailbox is full', headers }),
    message: { message: 'mailbox is full', headers },
    object: { status: 507, body: { reason: 'mailbox is full' }, headers },
    bare: Object.assign(Object.create(null), { reason: 'mailbox is full' }),
    list: [{ reason: 'mailbox is full' }],
    loop,
  };
  const letters = await lettersOf(Object.fromEntries(Object.entries(thrown).map(([job, error]) => [job, () => Promise.reject(error)])));
  for (const job in thrown) expect(`${job}: ${letters[job]}`).toContain('mailbox is full');
  expect(letters.cause).toContain('TypeError: fetch failed: Error: cannot send: Error: mailbox is full');
  expect(JSON.stringify(letters)).not.toMatch(/hush|object Object/);
});

test('a Reject among several errors gives the job up', async () => {
  const { topic, name } = await watched();
  await topic.send(1);
  await take(topic, 1, () => Promise.any([Promise.reject(new Reject())]));
  expect(await api(`/queues/${name}`)).toMatchObject({ failed: 1, retried: 0 });
});

test('a handler that reaches its time limit fails, and makes room for the next', async () => {
  const letters = await lettersOf({
    hangs: () => new Promise(() => {}),
    throws: ({ signal }) => sleep(hour, undefined, { signal }),
    returns: ({ signal }) => sleep(hour, undefined, { signal }).catch(() => {}),
  }, { handlerTimeout: 20, concurrency: 1 });
  expect(Object.values(letters)).toEqual(Array(3).fill(expect.stringContaining('the handler timed out after 0.02 s')));
});

test('a long handler is reported each time its age has doubled', async () => {
  const { topic, name, warnings } = await watched();
  const fire = watchTimers();
  await topic.send(1);
  await take(topic, 1, () => [hour, hour, 2 * hour].forEach(fire), { handlerTimeout: 2 ** 40, configs: { 'share.record.lock.duration.ms': String(hour) } });
  expect(warnings.map((warning) => /0\/0 is still running after (\d+) s/.exec(warning)?.[1])).toEqual(['3600', '7200', '14400']);
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 1 });
});

test('each job starts in the context of work', async () => {
  const { topic } = await watched();
  const [storage, seen] = [new AsyncLocalStorage(), []];
  await times(3, (i) => topic.send(i));
  await storage.run('worker', () => take(topic, 3, () => {
    seen.push(storage.getStore());
    storage.enterWith('job');
  }, { concurrency: 2 }));
  expect(seen).toEqual(['worker', 'worker', 'worker']);
});
