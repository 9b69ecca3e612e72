import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes a record to an empty node, reads it in a group, and finds its topic over HTTP. */
final class RoundTrip {
  private RoundTrip() {}

  static void check(String kafka, String http) throws Exception {
    try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", kafka), new StringSerializer(), new StringSerializer())) {
      assertEquals(0, producer.send(new ProducerRecord<>("orders", "hello")).get().offset());
    }
    Map<String, Object> configs = Map.of("bootstrap.servers", kafka, "group.id", "app", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      assertEquals("hello", consumer.poll(Duration.ofMinutes(1)).iterator().next().value());
    }
    var request = HttpRequest.newBuilder(URI.create("http://" + http + "/v1/topics/orders")).build();
    assertEquals(200, HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.discarding()).statusCode());
  }
}
