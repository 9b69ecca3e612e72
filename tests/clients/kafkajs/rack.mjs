// Prints the records of TOPIC as a consumer in RACK. An optional argument names its group.
import kafkajs from 'kafkajs'

const kafka = new kafkajs.Kafka({ brokers: process.env.BROKERS.split(',') })
const consumer = kafka.consumer({ groupId: process.argv[2] ?? process.env.RACK, rackId: process.env.RACK })
await consumer.subscribe({ topic: process.env.TOPIC, fromBeginning: true })
await consumer.run({ eachMessage: async ({ message }) => console.log(`record ${message.offset} ${message.value}`) })
