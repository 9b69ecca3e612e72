// Sends jobs.

import { randomUUID } from 'node:crypto';
import { isUint8Array } from 'node:util/types';
import { checkRecord, milliseconds, only } from './arguments.js';
import type { Connection } from './connection.js';
import { stringify } from './json.js';

export interface SendOptions {
  /** Jobs with the same key share a partition. */
  key?: string | Uint8Array;
  /** For how many milliseconds the queues hold the job back. */
  delay?: number;
  /** Those that are undefined are left out. */
  headers?: Record<string, string | Uint8Array | undefined>;
  /** Becomes message.id, by which a handler recognizes a job that was sent again. Default: random. */
  id?: string;
}

/** Every time since 2001 is a larger number of milliseconds. */
const timestamp = 1e12;

function base64(name: string, value: unknown): string {
  if (isUint8Array(value)) return Buffer.from(value).toString('base64');
  if (!['string', 'bigint', 'boolean'].includes(typeof value) && !Number.isFinite(value)) throw new TypeError(`${name} must be a string or a Uint8Array`);
  return Buffer.from(String(value)).toString('base64');
}

/** Returns the job's id. */
export async function sendJob(connection: Connection, topicPath: string, value: unknown, options: SendOptions): Promise<string> {
  const { key, delay, headers, id } = only(options, 'key', 'delay', 'headers', 'id');
  checkRecord('headers', headers);
  const all = { ...headers };
  if (id !== undefined && (typeof id !== 'string' || !id)) throw new TypeError("a job's id must be a string that is not empty");
  // A handler that passes its message's headers on would make new jobs look like resends.
  if (all.ce_id !== undefined) throw new TypeError('the header ce_id identifies another job: remove it, and pass id only to send the same job again');
  if (delay !== undefined && all['deliver-at'] !== undefined) throw new TypeError('delay sets the header deliver-at: remove it from headers');
  if (delay !== undefined && milliseconds('delay', delay) > 0) all['deliver-at'] = String(Date.now() + Math.ceil(delay));
  if (delay !== undefined && delay >= timestamp) throw new TypeError('the delay is over 30 years: pass the milliseconds to wait, not a timestamp');
  const sentId = id ?? randomUUID();
  all.ce_id = sentId;
  const body = {
    keyBase64: key == null ? undefined : base64('the key', key),
    valueBase64: base64('the job', isUint8Array(value) ? value : stringify(value)),
    headers: Object.entries(all).filter(([, text]) => text !== undefined).map(([name, text]) => ({ name, valueBase64: base64(`the header ${name}`, text) })),
  };
  await connection.send({
    method: 'POST', path: `${topicPath}/records`, body, write: 'once', resend: { id: sentId },
    headers: { 'content-type': 'application/jsonl', ...(delay ? { 'require-delay': 'true' } : {}) },
  });
  return sentId;
}
