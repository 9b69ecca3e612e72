// Writes and reads records with Confluent's serializers for JavaScript.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

import { createFileRegistry, createMutableRegistry, fromBinary, fromJson } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import * as confluent from '@confluentinc/schemaregistry';

import { agent, order, password, print, readAll, url, user } from './records.js';

const client = new confluent.SchemaRegistryClient({
  baseURLs: [url],
  basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${user}:${password}` },
  createAxiosDefaults: { httpsAgent: agent },
});
const part = confluent.SerdeType.VALUE;

/**
 * @param {string} topic
 * @param {confluent.Serializer} serializer
 * @param {unknown} value
 */
async function serialize(topic, serializer, value) {
  /** @type {Record<string, Buffer>} */
  const headers = {};
  print(topic, await serializer.serialize(topic, value, headers), headers.__value_schema_id);
}

async function write() {
  const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(process.env.DESCRIPTORS ?? '')));
  const orderType = files.getMessage('shop.Order');
  assert.ok(orderType);
  for (const suffix of ['', '-header']) {
    const config = suffix ? { schemaIdSerializer: confluent.HeaderSchemaIdSerializer } : {};
    const references = [{ name: 'shop.Customer', subject: 'shop.Customer', version: 1 }];
    await client.register(`javascript-avro${suffix}-value`, { schema: readFileSync('order.avsc', 'utf8'), references });
    await serialize(`javascript-avro${suffix}`, new confluent.AvroSerializer(client, part, { ...config, useLatestVersion: true }), order);
    await serialize(`javascript-json${suffix}`, new confluent.JsonSerializer(client, part, { ...config, autoRegisterSchemas: true }), order);
    const protobuf = new confluent.ProtobufSerializer(client, part, { ...config, autoRegisterSchemas: true, registry: createMutableRegistry(orderType) });
    await serialize(`javascript-protobuf${suffix}`, protobuf, fromJson(orderType, order));
  }
}

async function manage() {
  const [subject, number, text] = ['javascript-managed-value', { schema: '"int"' }, { schema: '"string"' }];
  const id = await client.register(subject, number);
  assert.equal(await client.getId(subject, number), id);
  assert.equal(await client.testSubjectCompatibility(subject, text), false);
  await assert.rejects(client.register(subject, text), { status: 409 });
  await client.updateCompatibility(subject, confluent.Compatibility.NONE);
  assert.equal(await client.getCompatibility(subject), confluent.Compatibility.NONE);
  await client.register(subject, text);
  assert.deepEqual(await client.getAllVersions(subject), [1, 2]);
  assert.deepEqual(await client.deleteSubject(subject), [1, 2]);
}

if (process.argv[2] === 'write') {
  await write();
  await manage();
} else {
  await readAll((topic, value, header) => {
    const Deserializer = topic.includes('-avro') ? confluent.AvroDeserializer : confluent.ProtobufDeserializer;
    const deserializer = topic.includes('-json') ? new confluent.JsonDeserializer(client, part, { validate: true }) : new Deserializer(client, part, {});
    return deserializer.deserialize(topic, value, header.length > 0 ? { __value_schema_id: header } : {});
  });
}
