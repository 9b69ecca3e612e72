import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.stream.StreamSupport;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.steladb.client.Batch;
import io.github.steladb.client.Condition;
import io.github.steladb.client.ConflictException;
import io.github.steladb.client.Event;
import io.github.steladb.client.EventStream;
import io.github.steladb.client.Expected;
import io.github.steladb.client.Filter;
import io.github.steladb.client.Match;
import io.github.steladb.client.OutcomeUnknownException;
import io.github.steladb.client.RejectedException;
import io.github.steladb.client.Selection;
import io.github.steladb.client.StelaClient;
import io.github.steladb.client.StoredEvent;
import io.github.steladb.client.Topic;
import io.github.steladb.client.UnavailableException;

/** Runs the steps of tests/clients/polyglot, one for each line of standard input. */
final class Driver {
    private static final ObjectMapper JSON = new ObjectMapper();

    private StelaClient client = StelaClient.builder().build();
    private String cursor;

    private Driver() {}

    public static void main(String[] args) throws IOException {
        Driver driver = new Driver();
        BufferedReader steps = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = steps.readLine(); line != null; line = steps.readLine()) {
            System.out.write(JSON.writeValueAsBytes(driver.resultOf(JSON.readTree(line))));
            System.out.println();
        }
    }

    private Object resultOf(JsonNode step) throws IOException {
        try {
            return run(step);
        } catch (ConflictException e) {
            return e.actual().isPresent() ? Map.of("error", "conflict", "actual", e.actual().get()) : Map.of("error", "conflict");
        } catch (RejectedException e) {
            return Map.of("error", e.kind(), "message", e.getMessage());
        } catch (OutcomeUnknownException e) {
            return Map.of("error", "unknown", "message", e.getMessage());
        } catch (UnavailableException e) {
            return Map.of("error", "unavailable", "message", e.getMessage());
        }
    }

    private Object run(JsonNode step) throws IOException {
        Topic<Object> topic = client.topic(step.get("topic").asText(), Object.class);
        EventStream<Object> stream = topic.stream(step.get("key").asText());
        String after = step.has("resume") ? cursor : null;
        Filter filter = (step.has("query") ? Filter.all().query(query(step)) : Filter.all()).after(after);
        int count = step.path("count").asInt(Integer.MAX_VALUE);
        return switch (step.get("op").asText()) {
            case "connect" -> connect(step);
            case "append" -> stream.append(expected(step.get("expected")), events(step));
            case "atomic" -> {
                Map<String, Expected> versions = new HashMap<>();
                step.path("versions").properties().forEach(version -> versions.put(version.getKey(), expected(version.getValue())));
                yield step.has("query")
                    ? topic.append(events(step), versions, new Condition(query(step), after)) : topic.append(events(step), versions);
            }
            case "read" -> stream.read(selection(step)).map(Driver::shown).toList();
            case "follow" -> {
                try (var events = stream.subscribe(selection(step))) {
                    yield StreamSupport.stream(events.spliterator(), false).limit(count).map(Driver::shown).toList();
                }
            }
            case "query" -> collect(topic.read(filter).toList(), count);
            case "subscribe" -> {
                try (var batches = topic.subscribe(filter)) {
                    yield collect(batches, count);
                }
            }
            case "increment" -> client.topic(topic.name(), Long.class).stream(stream.key()).handle(step.get("id").asText(),
                history -> List.of(Event.of("t", history.isEmpty() ? 1 : history.getLast().data() + 1)));
            case "audit" -> audit(topic, count);
            default -> throw new IllegalArgumentException("unknown step " + step);
        };
    }

    private Object connect(JsonNode step) {
        var builder = StelaClient.builder().nodes(texts(step.get("nodes"))).source("/test").timeout(Duration.ofMillis(step.get("timeout").asLong()));
        if (step.has("ca")) {
            builder.trust(Path.of(step.get("ca").asText()));
        }
        if (step.has("cert")) {
            builder.certificate(Path.of(step.get("cert").asText()), Path.of(step.get("cert").asText()));
        }
        if (step.has("user")) {
            builder.login(step.get("user").asText(), step.get("password").asText());
        }
        if (step.has("tokens")) {
            Queue<String> tokens = new ArrayDeque<>(texts(step.get("tokens")));
            builder.token(() -> Optional.of(tokens.size() > 1 ? tokens.remove() : tokens.element()).filter(token -> !token.isEmpty()).orElseThrow());
        }
        client.close();
        client = builder.build();
        return Map.of();
    }

    private static List<String> texts(JsonNode array) {
        return array.valueStream().map(JsonNode::asText).toList();
    }

    private static List<Match> query(JsonNode step) {
        return step.get("query").valueStream().map(item -> new Match(texts(item.path("types")), texts(item.path("tags")))).toList();
    }

    private static Selection selection(JsonNode step) {
        Selection selection = Selection.all().types(texts(step.path("types")).toArray(String[]::new));
        selection = step.has("from") ? selection.from(step.get("from").asLong()) : selection;
        return step.has("backward") ? selection.backward() : selection;
    }

    private static Expected expected(JsonNode value) {
        Map<String, Expected> names = Map.of("none", Expected.NONE, "exists", Expected.EXISTS, "any", Expected.ANY);
        return value.isNumber() ? Expected.version(value.asLong()) : names.get(value.asText());
    }

    private static List<Event> events(JsonNode step) throws IOException {
        List<Event> events = new ArrayList<>();
        for (JsonNode given : step.get("events")) {
            Object data = given.has("bytes") ? given.get("bytes").binaryValue() : JSON.convertValue(given.get("data"), Object.class);
            Event event = Event.of(given.get("type").asText(), data).withId(given.get("id").asText());
            event = event.withTags(texts(given.path("tags")).toArray(String[]::new));
            events.add(given.has("key") ? event.withKey(given.get("key").asText()) : event);
        }
        return events;
    }

    private static Map<String, Object> shown(StoredEvent<Object> event) {
        Map<String, Object> members = new HashMap<>(Map.of("id", event.id(), "key", event.key(), "version", event.version(), "tags", event.tags()));
        members.put(event.data() instanceof byte[] ? "bytes" : "data", event.data());
        return members;
    }

    private List<Object> collect(Iterable<Batch<Object>> batches, int count) {
        List<Object> events = new ArrayList<>();
        for (Batch<Object> batch : batches) {
            cursor = batch.cursor();
            batch.events().forEach(event -> events.add(shown(event)));
            if (events.size() >= count) {
                break;
            }
        }
        return events;
    }

    private static Object audit(Topic<Object> topic, int count) {
        Map<String, Long> next = new HashMap<>();
        long events = 0;
        long misplaced = 0;
        long early = 0;
        try (var batches = topic.subscribe()) {
            for (var iterator = batches.iterator(); events < count;) {
                for (StoredEvent<Object> event : iterator.next().events()) {
                    misplaced += event.version() == next.getOrDefault(event.key(), 0L) ? 0 : 1;
                    next.put(event.key(), event.version() + 1);
                    early = ++events == count / 4 ? liveKibibytes() : early;
                }
            }
            return Map.of("events", events, "misplaced", misplaced, "early", early, "late", liveKibibytes());
        }
    }

    private static long liveKibibytes() {
        System.gc();
        return (Runtime.getRuntime().totalMemory() - Runtime.getRuntime().freeMemory()) >> 10;
    }
}
