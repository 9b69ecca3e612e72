// Writes and reads records with @kafkajs/confluent-schema-registry.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

import { COMPATIBILITY, SchemaRegistry, SchemaType } from '@kafkajs/confluent-schema-registry';

import { agent, order, password, print, readAll, url, user } from './records.js';

/** @import { ConfluentSchema } from '@kafkajs/confluent-schema-registry/dist/@types.js' */

const registry = new SchemaRegistry({ host: url, auth: { username: user, password }, agent });

/**
 * @param {ConfluentSchema['type']} type
 * @param {string} schema
 * @param {string} reference
 */
async function serialize(type, schema, reference) {
  const topic = `kafkajs-${type.toLowerCase()}`;
  const references = [{ name: reference, subject: reference, version: 1 }];
  // By default, the library also sets the level of a new subject, which needs AlterConfigs.
  const { id } = await registry.register({ type, schema, references }, { subject: `${topic}-value`, updateConfig: false });
  assert.equal(await registry.getLatestSchemaId(`${topic}-value`), id);
  print(topic, await registry.encode(id, order));
}

async function manage() {
  const options = { subject: 'kafkajs-managed-value', compatibility: COMPATIBILITY.FULL };
  /** @type {(type: string) => ConfluentSchema} */
  const withField = (type) => ({ type: SchemaType.AVRO, schema: JSON.stringify({ type: 'record', name: 'Managed', fields: [{ name: 'n', type }] }) });
  const { id } = await registry.register(withField('int'), options);
  assert.equal(await registry.getRegistryIdBySchema(options.subject, withField('int')), id);
  assert.equal(await registry.getRegistryId(options.subject, 1), id);
  await assert.rejects(registry.register(withField('long'), options), { status: 409 });
}

if (process.argv[2] === 'write') {
  const protobuf = 'syntax = "proto3"; package shop; import "shop/customer.proto"; message Order { int32 id = 1; Customer customer = 3; }';
  await serialize(SchemaType.AVRO, readFileSync('order.avsc', 'utf8'), 'shop.Customer');
  await serialize(SchemaType.JSON, readFileSync('order.json', 'utf8'), 'customer.json');
  await serialize(SchemaType.PROTOBUF, protobuf, 'shop/customer.proto');
  await manage();
} else {
  await readAll((_topic, value) => registry.decode(value));
}
