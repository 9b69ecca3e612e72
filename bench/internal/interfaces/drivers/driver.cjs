// Runs the benchmark's operations with the client for TypeScript. See libraries.go.
const { randomUUID } = require('node:crypto');
const { createInterface } = require('node:readline');
const { Client } = require(require.resolve('stela-client', { paths: ['.'] }));

const client = new Client({ nodes: [process.argv[2]], source: '/bench' });
const event = { type: 'placed', data: JSON.parse(process.argv[3]) };

async function operate(operation, topic, name, count) {
  const [stream, stop] = [topic.stream(name), new AbortController()];
  let done = 0;
  switch (operation) {
    case 'append': for (; done < count; done++) await stream.append(done ? done - 1 : 'none', [event]); break;
    case 'fill': for (; done < count; done += 100) await stream.append('any', Array(100).fill(event)); break;
    case 'handle': for (; done < count; done++) await stream.handle(randomUUID(), () => [event]); break;
    case 'read': for await (const _ of stream.read()) done++; break;
    case 'query': for await (const { events } of topic.read({ query: [{ tags: [name] }] })) done += events.length; break;
    case 'subscribe': for await (const { events } of topic.subscribe()) if ((done += events.length) >= count) break; break;
    case 'send': for (; done < count; done++) await topic.send(event.data); break;
    case 'work': await topic.work(name, () => { if (++done === count) stop.abort(); }, { signal: stop.signal }); break;
  }
  return done;
}

(async () => {
  console.log('ready');
  for await (const line of createInterface({ input: process.stdin })) {
    const [operation, topic, name, count] = line.split(' ');
    console.log(String(await operate(operation, client.topic(topic), name, Number(count))));
  }
  await client.close();
})();
