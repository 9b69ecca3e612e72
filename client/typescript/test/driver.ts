// Runs the steps of tests/clients/polyglot, one for each line of standard input.

import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { fetch } from 'undici';
import * as stela from '../src/index.js';
import { parse, stringify } from '../src/json.js';

type Step = Record<'op' | 'topic' | 'key' | 'id' | 'ca' | 'cert' | 'user' | 'password', string> &
  Record<'timeout' | 'from' | 'count' | 'busy' | 'drain', number> &
  Record<'resume' | 'backward' | 'bare', boolean> & {
    nodes: string[]; tokens?: string[]; types?: string[]; query?: stela.Query; expected: stela.Expected; versions?: Record<string, stela.Expected>;
    events: (stela.NewEvent & { bytes?: string })[];
  };

let client = new stela.Client();
let cursor = '';

const eventsOf = (step: Step) => step.events.map(({ bytes, ...event }) => (bytes === undefined ? event : { ...event, data: Buffer.from(bytes, 'base64') }));
const shown = ({ data, ...event }: stela.StoredEvent) => ({ ...event, ...(data instanceof Buffer ? { bytes: data.toString('base64') } : { data }) });

async function collect(source: AsyncIterable<stela.StoredEvent | stela.Batch>, count = Infinity) {
  const events = [];
  for await (const item of source) {
    if ('cursor' in item) cursor = item.cursor;
    if (events.push(...('cursor' in item ? item.events : [item]).map(shown)) >= count) break;
  }
  return events;
}

function nextToken(tokens: string[]) {
  const token = tokens.length > 1 ? tokens.shift() : tokens[0];
  if (!token) throw new Error('the issuer is down');
  return token;
}

async function audit(topic: stela.Topic, count: number) {
  const [next, result] = [new Map<string, number>(), { events: 0, misplaced: 0, early: 0, late: 0 }];
  for await (const { events } of topic.subscribe()) {
    for (const { key, version } of events) {
      if (version !== (next.get(key) ?? 0)) result.misplaced++;
      next.set(key, version + 1);
    }
    result.events += events.length;
    if (result.events >= count / 4) result.early ||= liveKibibytes();
    if (result.events >= count) return { ...result, late: liveKibibytes() };
  }
  return result;
}

// The resident memory would also count the young generation, which V8 keeps enlarging under load.
function liveKibibytes() {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  const { heapUsed, external } = process.memoryUsage();
  return Math.round((heapUsed + external) / 1024);
}

async function work(topic: stela.Topic, step: Step) {
  const [stop, seen] = [new AbortController(), [] as string[]];
  await topic.work(step.topic, async (message) => {
    const job = message.json();
    if (seen.push(`${job} ${message.deliveries}`) >= step.count) stop.abort();
    if (job === 'bad') throw new stela.Reject('bad');
    if (job === 'flaky' && message.deliveries === 1) throw new Error('flaky');
    await sleep(step.busy, undefined, { signal: message.signal }).catch(() => {}); // An early return must not accept the job.
  }, { signal: stop.signal, drainTimeout: step.drain });
  return seen.sort();
}

async function appendMany(topic: stela.Topic, step: Step) {
  const start = process.cpuUsage();
  await Promise.all(Array.from({ length: 8 }, async () => {
    const [key, event] = [randomUUID(), { type: 't', data: { text: 'x'.repeat(300) } }];
    for (let version = -1; version < step.count / 8 - 1; version++) {
      if (!step.bare) {
        await topic.stream(key).append(version, [event]);
        continue;
      }
      const response = await fetch(`http://${step.nodes[0]}/v1/topics/${step.topic}/streams/${key}`, {
        method: 'POST', headers: { 'content-type': 'application/json', 'expected-version': version < 0 ? 'none' : String(version) },
        body: JSON.stringify([{ specversion: '1.0', id: randomUUID(), source: '/test', ...event }]),
      });
      if (!(await response.json()) || !response.ok) throw new Error(`status ${response.status}`);
    }
  }));
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1e6;
}

async function run(step: Step): Promise<unknown> {
  const topic = client.topic(step.topic);
  const stream = topic.stream(step.key);
  const after = step.resume ? cursor : undefined;
  switch (step.op) {
    case 'connect': {
      const [ca, cert] = [step.ca, step.cert].map((file) => (file ? readFileSync(file) : undefined));
      const token = step.tokens && nextToken.bind(null, step.tokens);
      await client.close();
      client = new stela.Client({ nodes: step.nodes, source: '/test', timeout: step.timeout, tls: ca && { ca, cert, key: cert }, user: step.user, password: step.password, token });
      return;
    }
    case 'append': return stream.append(step.expected, eventsOf(step));
    case 'atomic': return topic.append(eventsOf(step), { expected: step.versions, condition: step.query && { query: step.query, after } });
    case 'read': return collect(stream.read({ from: step.from, types: step.types, backward: step.backward }));
    case 'follow': return collect(stream.subscribe({ from: step.from }), step.count);
    case 'query': return collect(topic.read({ query: step.query, after }));
    case 'subscribe': return collect(topic.subscribe({ query: step.query, after }), step.count);
    case 'increment': return stream.handle(step.id, (history) => [{ type: 't', data: BigInt((history.at(-1)?.data as bigint | undefined) ?? 0) + 1n }]);
    case 'audit': return audit(topic, step.count);
    case 'send': return topic.send(step.id);
    case 'work': return work(topic, step);
    case 'appendMany': return appendMany(topic, step);
    default: throw new Error(`unknown step ${step.op}`);
  }
}

function failure(error: unknown) {
  if (error instanceof stela.ConflictError) return { error: 'conflict', actual: error.actual };
  if (error instanceof stela.RejectedError) return { error: error.kind, message: error.message };
  if (error instanceof stela.OutcomeUnknownError) return { error: 'unknown', message: error.message };
  if (error instanceof stela.UnavailableError) return { error: 'unavailable', message: error.message };
  throw error;
}

for await (const line of createInterface(process.stdin)) console.log(stringify((await run(parse(line)).catch(failure)) ?? {}));
await client.close();
