import java.io.BufferedOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Usage: Print BROKERS TOPIC. Prints the partition, offset, timestamp, key and value of each record, and fails instead of resetting an offset. */
public class Print {
    public static void main(String[] args) throws IOException {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer());
             var out = new BufferedOutputStream(System.out, 1 << 16)) {
            var partitions = consumer.partitionsFor(args[1]).stream().map(p -> new TopicPartition(p.topic(), p.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                for (var r : consumer.poll(Duration.ofSeconds(1))) {
                    out.write((r.partition() + " " + r.offset() + " " + r.timestamp() + " " + r.key() + " ").getBytes(StandardCharsets.UTF_8));
                    out.write(r.value());
                    out.write('\n');
                }
            }
        }
    }
}
