import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ExecutionException;

import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads a record with each login, and is refused a topic. See secured_test.go for the environment. */
public class Secured {
    static final String TOPIC = System.getenv("TOPIC");
    static final Duration PATIENCE = Duration.ofSeconds(60);

    /** Returns the token from the environment. */
    public static class Token implements AuthenticateCallbackHandler {
        public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {}

        public void close() {}

        public void handle(Callback[] callbacks) {
            for (Callback callback : callbacks) {
                if (callback instanceof OAuthBearerTokenCallback) {
                    ((OAuthBearerTokenCallback) callback).token(new OAuthBearerToken() {
                        public String value() { return System.getenv("TOKEN"); }

                        public Set<String> scope() { return Set.of(); }

                        public long lifetimeMs() { return System.currentTimeMillis() + 600_000; }

                        public String principalName() { return "alice"; }

                        public Long startTimeMs() { return System.currentTimeMillis(); }
                    });
                }
            }
        }
    }

    static Map<String, String> sasl(String mechanism, String module, String options) {
        return Map.of("security.protocol", "SASL_SSL", "sasl.mechanism", mechanism,
            "sasl.jaas.config", "org.apache.kafka.common.security." + module + " required" + options + ";");
    }

    static Properties config(Map<String, String> login) {
        Properties config = new Properties();
        config.put("bootstrap.servers", System.getenv("BROKERS"));
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.location", System.getenv("CA"));
        config.putAll(login);
        return config;
    }

    public static void main(String[] args) throws Exception {
        String password = " username=\"alice\" password=\"" + System.getenv("PASSWORD") + "\"";
        Map<String, Map<String, String>> logins = new LinkedHashMap<>();
        logins.put("PLAIN", sasl("PLAIN", "plain.PlainLoginModule", password));
        logins.put("SCRAM-SHA-512", sasl("SCRAM-SHA-512", "scram.ScramLoginModule", password));
        logins.put("certificate", Map.of("security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.keystore.location", System.getenv("CERTIFICATE")));
        Map<String, String> bearer = new LinkedHashMap<>(sasl("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule", ""));
        bearer.put("sasl.login.callback.handler.class", Token.class.getName());
        logins.put("OAUTHBEARER", bearer);
        for (Map.Entry<String, Map<String, String>> login : logins.entrySet()) {
            try (KafkaProducer<String, String> producer = new KafkaProducer<>(config(login.getValue()), new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>(TOPIC, login.getKey())).get();
                try {
                    producer.send(new ProducerRecord<>(System.getenv("FORBIDDEN"), "x")).get();
                    throw new IllegalStateException(login.getKey() + ": wrote to a forbidden topic");
                } catch (ExecutionException e) {
                    if (!(e.getCause() instanceof TopicAuthorizationException)) {
                        throw e;
                    }
                }
            }
            Properties config = config(login.getValue());
            config.putAll(Map.of("group.id", TOPIC + "-" + login.getKey(), "auto.offset.reset", "earliest"));
            try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(TOPIC));
                List<String> seen = new ArrayList<>();
                for (long end = System.nanoTime() + PATIENCE.toNanos(); !seen.contains(login.getKey()) && System.nanoTime() < end; ) {
                    for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                        seen.add(record.value());
                    }
                }
                if (!seen.contains(login.getKey())) {
                    throw new IllegalStateException(login.getKey() + ": read " + seen);
                }
            }
        }
    }
}
