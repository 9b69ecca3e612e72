import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Tests Kafka's share consumer with explicit acknowledgement: accepting, releasing and rejecting,
 * renewing a lock, and losing one. BROKERS and TOPIC are given.
 */
public class Share {
    static final String BROKERS = System.getenv("BROKERS");
    static final String TOPIC = System.getenv("TOPIC");
    static final Duration PATIENCE = Duration.ofSeconds(60);
    static final Duration LOCK = Duration.ofSeconds(6);
    static final Duration POLL = Duration.ofMillis(200);

    static void must(boolean ok, String what) {
        if (!ok) {
            System.err.println("java share: " + what);
            System.exit(1);
        }
    }

    static Properties config(String... pairs) {
        Properties config = new Properties();
        config.put("bootstrap.servers", BROKERS);
        for (int i = 0; i < pairs.length; i += 2) {
            config.put(pairs[i], pairs[i + 1]);
        }
        return config;
    }

    static KafkaShareConsumer<String, String> consumer(String acquireMode) {
        Properties config = config("group.id", TOPIC, "share.acknowledgement.mode", "explicit", "share.acquire.mode", acquireMode, "max.poll.records", "2");
        KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(TOPIC));
        return consumer;
    }

    static void send(String... values) {
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config("linger.ms", "1000"), new StringSerializer(), new StringSerializer())) {
            for (String value : values) {
                producer.send(new ProducerRecord<>(TOPIC, value));
            }
        }
    }

    static String describe(ConsumerRecord<String, String> record) {
        return record.value() + "#" + record.deliveryCount().orElseThrow();
    }

    /** Returns the records of the next poll that has any. */
    static List<ConsumerRecord<String, String>> next(KafkaShareConsumer<String, String> consumer) {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        long end = System.nanoTime() + PATIENCE.toNanos();
        while (records.isEmpty()) {
            must(System.nanoTime() < end, "no record arrived");
            consumer.poll(POLL).forEach(records::add);
        }
        return records;
    }

    /** Returns the next record, which must be the only one and have the given value and delivery count. */
    static ConsumerRecord<String, String> expect(KafkaShareConsumer<String, String> consumer, String wanted) {
        List<ConsumerRecord<String, String>> records = next(consumer);
        List<String> got = records.stream().map(Share::describe).toList();
        must(got.equals(List.of(wanted)), "got " + got + ", want " + wanted);
        return records.get(0);
    }

    static Optional<KafkaException> tryCommit(KafkaShareConsumer<String, String> consumer) {
        return consumer.commitSync(PATIENCE).values().stream().flatMap(Optional::stream).findFirst();
    }

    static void commit(KafkaShareConsumer<String, String> consumer) {
        tryCommit(consumer).ifPresent(e -> must(false, "commit: " + e));
    }

    /** Only the released record comes again. With record_limit, the consumer gets the batch in parts. */
    static void acknowledge(String acquireMode) {
        send("ACCEPT", "RELEASE", "REJECT", "ACCEPT");
        try (KafkaShareConsumer<String, String> consumer = consumer(acquireMode)) {
            List<String> seen = new ArrayList<>();
            while (seen.size() < 5) {
                List<ConsumerRecord<String, String>> records = next(consumer);
                must(records.size() <= 2 || !acquireMode.equals("record_limit"), records.size() + " records exceed the limit");
                for (ConsumerRecord<String, String> record : records) {
                    seen.add(describe(record));
                    consumer.acknowledge(record, record.deliveryCount().orElseThrow() == 1 ? AcknowledgeType.valueOf(record.value()) : AcknowledgeType.ACCEPT);
                }
                commit(consumer);
            }
            seen.sort(null);
            must(seen.equals(List.of("ACCEPT#1", "ACCEPT#1", "REJECT#1", "RELEASE#1", "RELEASE#2")), "with " + acquireMode + " the deliveries were " + seen);
        }
    }

    /** A record whose lock is renewed stays with its consumer for twice the lock's duration, although another consumer is waiting. */
    static void renew() {
        send("slow");
        try (KafkaShareConsumer<String, String> holder = consumer("batch_optimized")) {
            ConsumerRecord<String, String> record = expect(holder, "slow#1");
            must(holder.acquisitionLockTimeoutMs().equals(Optional.of((int) LOCK.toMillis())), "the lock lasts " + holder.acquisitionLockTimeoutMs());
            try (KafkaShareConsumer<String, String> rival = consumer("batch_optimized")) {
                for (long end = System.nanoTime() + 2 * LOCK.toNanos(); System.nanoTime() < end;) {
                    holder.acknowledge(record, AcknowledgeType.RENEW);
                    commit(holder);
                    must(rival.poll(POLL).isEmpty(), "a record with a renewed lock went to another consumer");
                    record = expect(holder, "slow#1");
                }
            }
            holder.acknowledge(record, AcknowledgeType.ACCEPT);
            commit(holder);
        }
    }

    /** A record whose lock expires goes to another consumer, and the first one can no longer accept it. */
    static void expire() {
        send("forgotten");
        try (KafkaShareConsumer<String, String> late = consumer("record_limit")) {
            ConsumerRecord<String, String> lost = expect(late, "forgotten#1");
            try (KafkaShareConsumer<String, String> rival = consumer("record_limit")) {
                rival.acknowledge(expect(rival, "forgotten#2"), AcknowledgeType.ACCEPT);
                commit(rival);
            }
            late.acknowledge(lost, AcknowledgeType.ACCEPT);
            Optional<KafkaException> error = tryCommit(late);
            must(error.orElse(null) instanceof InvalidRecordStateException, "accepting after the lock expired returned " + error);
        }
    }

    static AlterConfigOp set(String name, String value) {
        return new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
    }

    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(config())) {
            admin.createTopics(List.of(new NewTopic(TOPIC, 1, (short) 3))).all().get();
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, TOPIC),
                List.of(set("share.auto.offset.reset", "earliest"), set("share.record.lock.duration.ms", Long.toString(LOCK.toMillis()))))).all().get();
        }
        acknowledge("batch_optimized");
        acknowledge("record_limit");
        renew();
        expire();
        System.out.println("share groups work");
    }
}
