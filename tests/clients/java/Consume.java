import java.time.Duration;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the values of WANTED committed records of TOPIC as a member of GROUP, and commits. */
public class Consume {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", System.getenv("BROKERS"), "group.id", System.getenv("GROUP"),
            "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(System.getenv("TOPIC")));
            for (int left = Integer.parseInt(System.getenv("WANTED")); left > 0;) {
                var records = consumer.poll(Duration.ofSeconds(1));
                records.forEach(r -> System.out.println(r.value()));
                left -= records.count();
            }
            consumer.commitSync();
        }
    }
}
