import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.Future;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The smoke test of Kafka's own client: every codec, a group that commits, leaves and comes back, with the newer protocol if the client has it, a consumer without a group's name, and the
 * admin calls. BROKERS, TOPIC and the client's VERSION are given; one line with what was found is printed.
 */
public class Smoke {
    static final String BROKERS = System.getenv("BROKERS");
    static final String TOPIC = System.getenv("TOPIC");
    static final String VERSION = System.getenv("VERSION");
    static final int PER_CODEC = 40;
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
    static final Duration PATIENCE = Duration.ofSeconds(60);

    static void must(boolean ok, String what) {
        if (!ok) {
            System.err.println("java smoke: " + what);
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

    static void produce(String codec, String name, int count) throws Exception {
        Properties config = config("compression.type", codec, "linger.ms", "20");
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int i = 0; i < count; i++) {
                sent.add(producer.send(new ProducerRecord<>(TOPIC, "k" + i, name + "-" + i + " " + "compress me ".repeat(name.equals("later") ? 0 : 20))));
            }
            for (Future<RecordMetadata> future : sent) {
                future.get();
            }
        }
    }

    static KafkaConsumer<String, String> consumer(String group) {
        return consumer(group, "classic");
    }

    static KafkaConsumer<String, String> consumer(String group, String protocol) {
        Properties config = config("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", "false", "group.protocol", protocol);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** Reads until so many records were seen, and commits. */
    static List<String> read(KafkaConsumer<String, String> consumer, int wanted) {
        List<String> seen = new ArrayList<>();
        long end = System.nanoTime() + PATIENCE.toNanos();
        while (seen.size() < wanted && System.nanoTime() < end) {
            consumer.poll(Duration.ofMillis(200)).forEach(r -> seen.add(r.value().split(" ")[0]));
        }
        must(seen.size() == wanted, "saw " + seen.size() + " of " + wanted + " records");
        consumer.commitSync();
        return seen;
    }

    static List<String> readGroup(int wanted, String protocol) {
        try (KafkaConsumer<String, String> consumer = consumer(TOPIC, protocol)) {
            consumer.subscribe(List.of(TOPIC));
            return read(consumer, wanted);
        }
    }

    /** Uses the group with the empty name, which clients before 4.0 allow: assigns a partition, seeks without a leader epoch, and continues at the committed offset. */
    static void manual() {
        TopicPartition partition = new TopicPartition(TOPIC, 0);
        for (int offset = 1; offset <= 2; offset++) {
            try (KafkaConsumer<String, String> consumer = consumer("")) {
                consumer.assign(List.of(partition));
                must(offset == 1 || consumer.position(partition) == 1, "without a group's name the consumer went on at " + consumer.position(partition));
                consumer.commitSync(Map.of(partition, new OffsetAndMetadata(offset, Optional.of(0), "")));
            }
        }
    }

    static void admin(Admin admin, int records) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        Collection<AlterConfigOp> changes = new ArrayList<>();
        for (String name : List.of("message.downconversion.enable", "unclean.leader.election.enable")) {
            changes.add(new AlterConfigOp(new ConfigEntry(name, "true"), AlterConfigOp.OpType.SET));
        }
        admin.incrementalAlterConfigs(Map.of(topic, changes)).all().get();
        must(admin.describeConfigs(List.of(topic)).all().get().get(topic).get("unclean.leader.election.enable").value().equals("true"), "a config is not described");
        must(admin.describeTopics(List.of("__consumer_offsets")).allTopicNames().get().get("__consumer_offsets").isInternal(), "__consumer_offsets is not internal");
        long sum = 0;
        for (int i = 0; i < 3; i++) {
            TopicPartition partition = new TopicPartition(TOPIC, i);
            sum += admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get().offset();
        }
        must(sum == records, "the ends add up to " + sum);
        must(admin.describeConsumerGroups(List.of(TOPIC)).all().get().get(TOPIC).members().isEmpty(), "the group has members");
        admin.deleteConsumerGroups(List.of(TOPIC)).all().get();
    }

    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(config())) {
            admin.createTopics(List.of(new NewTopic(TOPIC, Optional.of(3), Optional.empty()))).all().get();
            for (String codec : CODECS) {
                produce(codec, codec, PER_CODEC);
            }
            int records = CODECS.size() * PER_CODEC;
            must(new HashSet<>(readGroup(records, "classic")).size() == records, "the first reading saw a record twice");
            produce("none", "later", 10);
            // In the newer group protocol the broker assigns the partitions.
            List<String> second = readGroup(10, VERSION.startsWith("3.") ? "classic" : "consumer");
            must(second.stream().allMatch(v -> v.startsWith("later-")), "after coming back the group read " + second);
            if (VERSION.startsWith("3.")) {
                manual();
            }
            admin(admin, records + 10);
            System.out.println("kafka-clients " + VERSION + ": " + (records + 10) + " records");
        }
    }
}
