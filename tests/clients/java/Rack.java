import java.time.Duration;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the records of partition 0 of TOPIC as a consumer in RACK. */
public class Rack {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", System.getenv("BROKERS"), "client.rack", System.getenv("RACK"), "auto.offset.reset", "earliest");
        TopicPartition partition = new TopicPartition(System.getenv("TOPIC"), 0);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(r -> System.out.println("record " + r.offset() + " " + r.value()));
            }
        }
    }
}
