import java.io.FileWriter;
import java.io.IOException;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.stream.LongStream;

import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/**
 * Two connectors for Kafka Connect. The source writes the numbers from 0 to count to a topic, and the sink appends what it gets from topics to a
 * file, so that whatever is lost or repeated shows.
 */
public class Sequence {
    static final int AT_ONCE = 50;

    static ConfigDef config(String... names) {
        ConfigDef config = new ConfigDef();
        for (String name : names) {
            config.define(name, ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, name);
        }
        return config;
    }

    public static class Source extends SourceConnector {
        private Map<String, String> settings;

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> given) { settings = given; }
        @Override public void stop() { }
        @Override public Class<? extends Task> taskClass() { return Numbers.class; }
        @Override public List<Map<String, String>> taskConfigs(int most) { return List.of(settings); }
        @Override public ConfigDef config() { return Sequence.config("topic", "count"); }
        @Override public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> given) { return ExactlyOnceSupport.SUPPORTED; }
    }

    public static class Numbers extends SourceTask {
        private static final Map<String, String> PARTITION = Map.of("sequence", "0");
        private String topic;
        private long next;
        private long count;

        @Override public String version() { return "1"; }

        @Override
        public void start(Map<String, String> given) {
            topic = given.get("topic");
            count = Long.parseLong(given.get("count"));
            Map<String, Object> reached = context.offsetStorageReader().offset(PARTITION);
            next = reached == null ? 0 : (Long) reached.get("next");
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            long first = next;
            next = Math.min(first + AT_ONCE, count);
            return LongStream.range(first, next)
                .mapToObj(n -> new SourceRecord(PARTITION, Map.of("next", n + 1), topic, Schema.STRING_SCHEMA, "k" + n, Schema.STRING_SCHEMA, Long.toString(n)))
                .toList();
        }

        @Override public void stop() { }
    }

    public static class Sink extends SinkConnector {
        private Map<String, String> settings;

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> given) { settings = given; }
        @Override public void stop() { }
        @Override public Class<? extends Task> taskClass() { return Lines.class; }
        @Override public List<Map<String, String>> taskConfigs(int most) { return List.of(settings); }
        @Override public ConfigDef config() { return Sequence.config("file"); }
    }

    public static class Lines extends SinkTask {
        private FileWriter file;

        @Override public String version() { return "1"; }

        @Override
        public void start(Map<String, String> given) {
            try {
                file = new FileWriter(given.get("file"), true);
            } catch (IOException e) {
                throw new ConnectException(e);
            }
        }

        @Override
        public void put(Collection<SinkRecord> records) {
            try {
                for (SinkRecord record : records) {
                    file.write(record.value() + "\n");
                }
                file.flush();
            } catch (IOException e) {
                throw new ConnectException(e);
            }
        }

        @Override
        public void stop() {
            try {
                file.close();
            } catch (IOException e) {
                throw new ConnectException(e);
            }
        }
    }
}
