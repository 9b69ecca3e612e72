import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import java.util.regex.Pattern;

import org.apache.kafka.clients.admin.AbortTransactionSpec;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ProducerState;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Tests transactions and the newer protocol of consumer groups with Kafka's own client: what is committed, aborted, and copied from topic to
 * topic, how an older producer is fenced off, and how an operator finds and aborts a hanging transaction. BROKERS and TOPIC are given.
 */
public class Transactions {
    static final String BROKERS = System.getenv("BROKERS");
    static final String TOPIC = System.getenv("TOPIC");
    static final String COPY = TOPIC + "-copy";
    static final Duration PATIENCE = Duration.ofSeconds(60);

    static void must(boolean ok, String what) {
        if (!ok) {
            System.err.println("java transactions: " + what);
            System.exit(1);
        }
    }

    static void eventually(BooleanSupplier done, String what) throws InterruptedException {
        long end = System.nanoTime() + PATIENCE.toNanos();
        while (!done.getAsBoolean()) {
            must(System.nanoTime() < end, what);
            Thread.sleep(100);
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

    static KafkaProducer<String, String> producer(String... pairs) {
        return new KafkaProducer<>(config(pairs), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String group, String isolation) {
        Properties config = config("group.id", group, "group.protocol", "consumer", "isolation.level", isolation, "auto.offset.reset", "earliest",
            "enable.auto.commit", "false");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void send(KafkaProducer<String, String> producer, String name, int count) {
        for (int i = 0; i < count; i++) {
            producer.send(new ProducerRecord<>(TOPIC, i % 3, "k" + i, name + "-" + i));
        }
    }

    /** Reads so many records, and then makes sure that there are no more. */
    static List<ConsumerRecord<String, String>> read(KafkaConsumer<String, String> consumer, int wanted) {
        List<ConsumerRecord<String, String>> seen = new ArrayList<>();
        long end = System.nanoTime() + PATIENCE.toNanos();
        while (seen.size() < wanted && System.nanoTime() < end) {
            consumer.poll(Duration.ofMillis(200)).forEach(seen::add);
        }
        consumer.poll(Duration.ofMillis(500)).forEach(seen::add);
        must(seen.size() == wanted, "saw " + seen.size() + " of " + wanted + " records");
        return seen;
    }

    static void produce() {
        try (KafkaProducer<String, String> plain = producer("enable.idempotence", "true"); KafkaProducer<String, String> some = producer("transactional.id", TOPIC)) {
            send(plain, "idempotent", 30);
            some.initTransactions();
            for (String name : List.of("committed", "aborted", "committed2")) {
                some.beginTransaction();
                send(some, name, 30);
                some.flush();
                if (name.equals("aborted")) {
                    some.abortTransaction();
                } else {
                    some.commitTransaction();
                }
            }
        }
    }

    /** Copies all committed records, with the consumer's offsets in the same transactions. The first transaction is aborted, and so copied again. */
    static void copy() {
        try (KafkaConsumer<String, String> in = consumer(TOPIC + "-copiers", "read_committed"); KafkaProducer<String, String> out = producer("transactional.id", COPY)) {
            in.subscribe(List.of(TOPIC));
            out.initTransactions();
            for (boolean commit : new boolean[]{false, true}) {
                out.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (ConsumerRecord<String, String> record : read(in, 90)) {
                    out.send(new ProducerRecord<>(COPY, record.key(), record.value()));
                    offsets.merge(new TopicPartition(TOPIC, record.partition()), new OffsetAndMetadata(record.offset() + 1), (a, b) -> a.offset() > b.offset() ? a : b);
                }
                out.sendOffsetsToTransaction(offsets, in.groupMetadata());
                if (commit) {
                    out.commitTransaction();
                } else {
                    out.abortTransaction();
                    in.seekToBeginning(in.assignment());
                }
            }
            Map<TopicPartition, OffsetAndMetadata> committed = in.committed(in.assignment());
            must(committed.size() == 3 && committed.values().stream().allMatch(o -> o != null && o.offset() > 0), "committed offsets " + committed);
        }
    }

    /** An older producer with the same transactional id can write no more. */
    static void fence() {
        try (KafkaProducer<String, String> older = producer("transactional.id", "fenced-" + TOPIC); KafkaProducer<String, String> newer = producer("transactional.id", "fenced-" + TOPIC)) {
            older.initTransactions();
            older.beginTransaction();
            send(older, "fenced", 3);
            older.flush();
            newer.initTransactions();
            boolean fenced = false;
            try {
                send(older, "late", 3);
                older.commitTransaction();
            } catch (ProducerFencedException | InvalidProducerEpochException e) {
                fenced = true;
            }
            must(fenced, "the older producer was not fenced");
        }
    }

    /** Finds an open transaction as an operator would, and aborts it. */
    static void abort(Admin admin) throws Exception {
        String id = "hanging-" + TOPIC;
        TopicPartition partition = new TopicPartition(TOPIC, 0);
        try (KafkaProducer<String, String> hanging = producer("transactional.id", id)) {
            hanging.initTransactions();
            hanging.beginTransaction();
            send(hanging, "hanging", 3);
            hanging.flush();
            must(admin.listTransactions().all().get().stream().anyMatch(t -> t.transactionalId().equals(id) && t.state() == TransactionState.ONGOING), "the open transaction is not listed");
            must(admin.describeTransactions(List.of(id)).description(id).get().topicPartitions().contains(partition), "the open transaction has not its partitions");
            ProducerState open = admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers().stream()
                .filter(p -> p.currentTransactionStartOffset().isPresent()).findFirst().orElseThrow();
            admin.abortTransaction(new AbortTransactionSpec(partition, open.producerId(), (short) open.producerEpoch(), open.coordinatorEpoch().orElse(0))).all().get();
            must(admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers().stream()
                .noneMatch(p -> p.currentTransactionStartOffset().isPresent()), "the transaction was not aborted");
            admin.fenceProducers(List.of(id)).all().get();
        }
    }

    static void describe(Admin admin) throws Exception {
        String group = TOPIC + "-described";
        try (KafkaConsumer<String, String> first = consumer(group, "read_committed"); KafkaConsumer<String, String> second = consumer(group, "read_committed")) {
            first.subscribe(new SubscriptionPattern(Pattern.quote(TOPIC)));
            second.subscribe(List.of(TOPIC));
            eventually(() -> {
                first.poll(Duration.ofMillis(100));
                second.poll(Duration.ofMillis(100));
                return first.assignment().size() + second.assignment().size() == 3 && !first.assignment().isEmpty() && !second.assignment().isEmpty();
            }, "two members did not share the partitions");
            ConsumerGroupDescription described = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
            must(described.type() == GroupType.CONSUMER && described.members().size() == 2, "described as " + described);
        }
        admin.deleteConsumerGroups(List.of(group)).all().get();
        must(admin.describeFeatures().featureMetadata().get().finalizedFeatures().get("transaction.version").maxVersionLevel() == 2, "transaction.version");
    }

    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(config())) {
            admin.createTopics(List.of(new NewTopic(TOPIC, 3, (short) 3), new NewTopic(COPY, 3, (short) 3))).all().get();
            produce();
            try (KafkaConsumer<String, String> all = consumer(TOPIC + "-all", "read_uncommitted")) {
                all.subscribe(List.of(TOPIC));
                read(all, 120);
            }
            copy();
            try (KafkaConsumer<String, String> copies = consumer(TOPIC + "-copies", "read_committed")) {
                copies.subscribe(List.of(COPY));
                List<String> values = read(copies, 90).stream().map(ConsumerRecord::value).toList();
                must(values.stream().distinct().count() == 90 && values.stream().noneMatch(v -> v.startsWith("aborted")), "copied " + values);
            }
            fence();
            try {
                abort(admin);
            } catch (ExecutionException e) {
                must(false, "abort a hanging transaction: " + e);
            }
            describe(admin);
            System.out.println("transactions and groups work");
        }
    }
}
