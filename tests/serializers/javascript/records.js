// The input and output of a client, which ../check.py describes.

import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';

export const { REGISTRY: url = '', LOGIN: user = '', PASSWORD: password = '', CA: authority = '' } = process.env;
export const agent = new Agent({ ca: readFileSync(authority) });
export const order = { id: 7, customer: { name: 'Zoë' } };

/**
 * @param {string} topic
 * @param {Buffer} value
 * @param {Buffer} [header]
 */
export function print(topic, value, header) {
  console.log([topic, value.toString('base64'), header?.toString('base64')].join());
}

/** @param {(topic: string, value: Buffer, header: Buffer) => Promise<typeof order>} decode */
export async function readAll(decode) {
  for (const line of readFileSync(0, 'utf8').trim().split('\n')) {
    const [topic = '', value = '', header = ''] = line.split(',');
    const { id, customer } = await decode(topic, Buffer.from(value, 'base64'), Buffer.from(header, 'base64'));
    console.log([topic, id, customer.name].join());
  }
}
