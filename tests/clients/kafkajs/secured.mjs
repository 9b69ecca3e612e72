// Writes and reads a record with each login, and is refused a topic. See secured_test.go for the environment.
import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'

const { Kafka, logLevel } = kafkajs
const { BROKERS, TOPIC, FORBIDDEN, CA, CERTIFICATE, TOKEN, PASSWORD } = process.env
const ca = [readFileSync(CA)]
const user = { username: 'alice', password: PASSWORD }
const certificate = readFileSync(CERTIFICATE)
const logins = {
  PLAIN: { ssl: { ca }, sasl: { mechanism: 'plain', ...user } },
  'SCRAM-SHA-512': { ssl: { ca }, sasl: { mechanism: 'scram-sha-512', ...user } },
  certificate: { ssl: { ca, cert: certificate, key: certificate } },
  OAUTHBEARER: { ssl: { ca }, sasl: { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: TOKEN }) } },
}

for (const [name, login] of Object.entries(logins)) {
  const kafka = new Kafka({ clientId: name, brokers: BROKERS.split(','), logLevel: logLevel.NOTHING, ...login })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic: TOPIC, messages: [{ value: name }] })
  const refusal = await producer.send({ topic: FORBIDDEN, messages: [{ value: 'x' }] }).then(() => 'none', (e) => e.type ?? e.cause?.type ?? String(e))
  if (refusal !== 'TOPIC_AUTHORIZATION_FAILED') throw new Error(`${name}: writing to a forbidden topic ended with ${refusal}`)
  await producer.disconnect()

  const consumer = kafka.consumer({ groupId: `${TOPIC}-${name}`, maxWaitTimeInMs: 200 })
  await consumer.connect()
  await consumer.subscribe({ topics: [TOPIC], fromBeginning: true })
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`${name}: its record did not come`)), 60_000).unref()
    consumer.run({ eachMessage: async ({ message }) => { if (String(message.value) === name) resolve() } }).catch(reject)
  })
  await consumer.disconnect()
}
