// Creates topics and queues, in a way that a program can repeat at every start.

import { milliseconds, withConfigs } from './arguments.js';
import { segment, type Connection } from './connection.js';
import { isKind, RejectedError } from './errors.js';
import type { WorkOptions } from './worker.js';

const deadLetterTopic = 'errors.deadletterqueue.topic.name';

export async function declareTopic(connection: Connection, name: string, configs: Record<string, string>, partitions?: number): Promise<void> {
  try {
    await connection.send({ method: 'POST', path: '/topics', body: { name, partitions, configs } });
  } catch (error) {
    if (isKind(error, 'topic-exists')) return;
    if (!isKind(error, 'not-authorized')) throw error;
    // A user who may read or write a topic may also describe it.
    await connection.send({ path: `/topics/${segment(name)}` }).catch((failure) => {
      throw failure instanceof RejectedError ? error : failure;
    });
  }
}

/** Sends only the settings that the program has chosen, because the node has the defaults. */
export async function declareQueue(connection: Connection, name: string, topic: string, options: WorkOptions): Promise<void> {
  const { backoff, maxBackoff, deadLetters, signal } = options;
  if (deadLetters !== undefined && deadLetters !== false && (typeof deadLetters !== 'string' || !deadLetters)) {
    throw new TypeError(`deadLetters must be a topic's name, such as "dlq.${name}", or false`);
  }
  const configs = withConfigs(options.configs, {
    'share.retry.backoff.ms': backoff === undefined ? undefined : milliseconds('backoff', backoff),
    'share.retry.backoff.max.ms': maxBackoff === undefined ? undefined : milliseconds('maxBackoff', maxBackoff, 1),
    [deadLetterTopic]: deadLetters === false ? '' : deadLetters,
  });
  // The member deadLetters also creates the topic, which the config would not.
  const settings = deadLetters ? { deadLetters, configs: { ...configs, [deadLetterTopic]: undefined } } : { configs };
  const { text } = await connection.send({ method: 'PUT', path: `/queues/${segment(name)}`, body: { topics: [topic], ...settings }, signal });
  for (const warning of JSON.parse(text).warnings ?? []) connection.warn(`stela: ${warning}`);
}
