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
  const path = `/queues/${segment(name)}`;
  const put = async (settings: object) => {
    const { text } = await connection.send({ method: 'PUT', path, body: { topics: [topic], ...settings }, signal });
    for (const warning of JSON.parse(text).warnings ?? []) connection.warn(`stela: ${warning}`);
  };
  if (!deadLetters) return put({ configs });
  try {
    return await put({ deadLetters, configs: { ...configs, [deadLetterTopic]: undefined } });
  } catch (error) {
    if (!(error instanceof RejectedError && error.status === 400 && error.message.includes('deadLetters'))) throw error;
  }

  // A node of release 0.4 does not know the member, so the client does the node's work.
  const queue = await connection.send({ path, signal }).catch((error) => {
    if (!(error instanceof RejectedError && error.status === 404)) throw error;
  });
  if (!queue || !JSON.parse(queue.text).deadLetterTopic) configs['errors.deadletterqueue.copy.record.enable'] ??= 'true';
  try {
    await put({ configs });
  } catch (error) {
    if (!isKind(error, 'no-dead-letter-topic')) throw error;
    await declareTopic(connection, deadLetters, { 'errors.deadletterqueue.group.enable': 'true', 'retention.ms': '-1', 'retention.bytes': '-1', 'cleanup.policy': 'delete' });
    await put({ configs });
  }
}
