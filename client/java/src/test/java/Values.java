import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.Month;
import java.time.OffsetDateTime;
import java.time.Period;
import java.time.Year;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Date;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.function.Supplier;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import io.github.steladb.client.ConflictException;
import io.github.steladb.client.Event;
import io.github.steladb.client.EventStream;
import io.github.steladb.client.EventType;
import io.github.steladb.client.Expected;
import io.github.steladb.client.Filter;
import io.github.steladb.client.RejectedException;
import io.github.steladb.client.StelaClient;
import io.github.steladb.client.StoredEvent;
import io.github.steladb.client.Topic;

/** Checks that a value reads back equal, or that its append throws and stores nothing. */
final class Values {
    private static final String LONE = "a\ud83d";
    private static final List<String> TEXTS = List.of(
        "", " ", " a ", ".", "..", "...", "a/b", "/", "a//b", "a/../b", "%2F", "%", "a+b c", "?#&=;", "a,b", "\"\\", "\0", "a\nb", "\r",
        "\t", "\u007f", "\u0085", "\u2028", "ü😀", "e\u0301", "\ufeffa", "\ufffd", "\uffff", LONE, "\ude00b", "\ude00\ud83d",
        "null", "true", "1", "007", "1e3", "[1]", "\\ud800", "x".repeat(300), "x".repeat(70_000));

    record Box<V>(V value) {}

    record Numbers(long whole, double real, float single, BigDecimal decimal, BigInteger big) {}

    record Times(Instant instant, OffsetDateTime offset, ZonedDateTime zoned, LocalDateTime local, LocalDate day, Duration span, Period period) {}

    record Secretive(String name, @JsonIgnore String note) {}

    record Derived(int amount) {
        public boolean isLarge() {
            return amount > 100;
        }
    }

    record Packed(List<String> items) {
        public List<String> getSortedItems() {
            return items.stream().sorted().toList();
        }

        public List<String> getSameItems() {
            return items;
        }

        public Map<String, Integer> getCounts() {
            return Map.of("all", items.size());
        }
    }

    sealed interface Account {}

    @EventType("account.opened")
    record Opened(String owner) implements Account {}

    record Closed() implements Account {}

    /** A class without equals. */
    static class Bean {
        public int shown;
        private int hidden;
    }

    record Issue(Year year, Month month, Locale locale, Link link) {}

    static class Link {
        private String address = "a";

        public String getURL() {
            return address;
        }

        public void setURL(String value) {
            address = value;
        }
    }

    private final StelaClient client;
    private int streams;

    Values(StelaClient client) {
        this.client = client;
    }

    void check() {
        client.topic("values", Object.class).create(1);
        checkNumbers();
        checkTimes();
        checkContainers();
        checkClasses();
        checkStoredForm();
        checkTexts();
    }

    private void checkNumbers() {
        TypeReference<Numbers> numbers = new TypeReference<>() {};
        kept(numbers, new Numbers(Long.MIN_VALUE, -0.0, 0.1f, new BigDecimal("1.10"), BigInteger.TWO.pow(100)));
        kept(numbers, new Numbers(Long.MAX_VALUE, Double.NaN, Float.NEGATIVE_INFINITY, new BigDecimal("1E+400"), null));
        kept(numbers, new Numbers((1L << 53) + 1, Double.MIN_VALUE, Float.MAX_VALUE, new BigDecimal("0.1234567890123456789012345678900"), null));
        refused(numbers, new Numbers(0, 0, 0, null, BigInteger.TEN.pow(100)));
        kept(new TypeReference<BigDecimal>() {}, new BigDecimal("100.00"));
        kept(new TypeReference<Long>() {}, 5L);

        TypeReference<Object> untyped = new TypeReference<>() {};
        kept(untyped, Map.of("a", List.of(1, 1.5, Long.MAX_VALUE, true, "text")));
        List.of(0.1f, Double.NaN, new BigDecimal("1.10"), 'c', Instant.EPOCH, Set.of(1), Map.of(1, 2), new Closed(), List.of(new byte[1]))
            .forEach(value -> refused(untyped, value));

        Map<String, Object> integers = Map.of("a", List.of(5L, (short) -6, BigInteger.TEN, 1L << 40));
        Checks.expect(Map.of("a", List.of(5, -6, 10, 1L << 40)), roundTrip(untyped, Event.of("t", integers)).data());
        TypeReference<JsonNode> tree = new TypeReference<>() {};
        Checks.expect(5L, roundTrip(tree, Event.of("t", JsonNodeFactory.instance.objectNode().put("a", 5L))).data().get("a").longValue());
        refused(tree, JsonNodeFactory.instance.objectNode().put("a", new BigDecimal("0.12345678901234567890123")));
    }

    private void checkTimes() {
        ZonedDateTime repeatedHour = ZonedDateTime.of(2026, 10, 25, 2, 30, 0, 1, ZoneId.of("Europe/Berlin")).withLaterOffsetAtOverlap();
        kept(new TypeReference<Times>() {}, new Times(repeatedHour.toInstant(), repeatedHour.toOffsetDateTime(), repeatedHour,
            LocalDateTime.MAX, LocalDate.MIN, Duration.ofNanos(-1), Period.of(1, -2, 3)));
        kept(new TypeReference<Box<Date>>() {}, new Box<>(new Date(1234)));
        refused(new TypeReference<Box<Date>>() {}, new Box<>(Timestamp.from(Instant.ofEpochSecond(1, 1))));
    }

    private void checkContainers() {
        kept(new TypeReference<byte[]>() {}, new byte[] {0, -1, '\n'});
        kept(new TypeReference<byte[]>() {}, new byte[0]);
        kept(new TypeReference<byte[]>() {}, "{ }".getBytes(StandardCharsets.UTF_8));
        refused(new TypeReference<byte[]>() {}, "text");
        refused(new TypeReference<String>() {}, new byte[1]);
        Checks.expect(new byte[] {-1}, roundTrip(new TypeReference<Box<byte[]>>() {}, Event.of(new Box<>(new byte[] {-1}))).data().value());

        kept(new TypeReference<Box<String>>() {}, null);
        kept(new TypeReference<Box<String>>() {}, new Box<>(null));
        TypeReference<Box<Optional<Long>>> optional = new TypeReference<>() {};
        kept(optional, new Box<>(Optional.of(1L)));
        kept(optional, new Box<>(Optional.empty()));
        refused(optional, new Box<>(null));
        refused(new TypeReference<Optional<Long>>() {}, Optional.empty());
        refused(new TypeReference<Box<Optional<Optional<Long>>>>() {}, new Box<>(Optional.empty()));

        kept(new TypeReference<Map<UUID, Set<Long>>>() {}, Map.of(new UUID(1, 2), Set.of(1L, 2L)));
        kept(new TypeReference<List<String>>() {}, Arrays.asList("a", null));
        refused(new TypeReference<Map<String, String>>() {}, Collections.singletonMap(null, "a"));
        refused(new TypeReference<Collection<Integer>>() {}, Set.of(1));
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        refused(new TypeReference<Object>() {}, cycle);
    }

    private void checkClasses() {
        TypeReference<Account> account = new TypeReference<>() {};
        StoredEvent<Account> opened = roundTrip(account, Event.of(new Opened("ada")));
        Checks.expect(List.of("account.opened", new Opened("ada")), List.of(opened.type(), opened.data()));
        Checks.expect(new Closed(), roundTrip(account, Event.of(new Closed())).data());
        Checks.expect(null, roundTrip(account, Event.of("Closed", new Opened("ada"))));
        refused(account, new Closed());
        refused(new TypeReference<Opened>() {}, new Derived(1));
        kept(new TypeReference<Derived>() {}, new Derived(1));
        kept(new TypeReference<Packed>() {}, new Packed(List.of("pen", "ink")));
        refused(new TypeReference<Secretive>() {}, new Secretive("a", "b"));
        refused(new TypeReference<StringBuilder>() {}, new StringBuilder("a"));

        Bean bean = new Bean();
        bean.shown = 1;
        Checks.expect(1, roundTrip(new TypeReference<Bean>() {}, Event.of("t", bean)).data().shown);
        bean.hidden = 2;
        refused(new TypeReference<Bean>() {}, bean);
    }

    /** Events outlive releases, so an upgrade of Jackson must not change how they are spelled. */
    private void checkStoredForm() {
        Issue issue = new Issue(Year.of(2026), Month.MARCH, Locale.GERMANY, new Link());
        byte[] stored = roundTrip(new TypeReference<Issue>() {}, Event.of(issue)).data(byte[].class);
        Checks.expect("""
            {"year":"2026","month":"MARCH","locale":"de_DE","link":{"url":"a"}}""", new String(stored, StandardCharsets.UTF_8));
    }

    private void checkTexts() {
        TypeReference<String> string = new TypeReference<>() {};
        for (String text : TEXTS) {
            kept(string, text);
            keptOrRefused(text, () -> Event.of("t", text).withAttribute("datacontenttype", "text/plain"), StoredEvent::data);
            keptOrRefused(text, () -> Event.of(text, null), StoredEvent::type);
            keptOrRefused(text, () -> Event.of("t", null).withId(text), StoredEvent::id);
            keptOrRefused(text, () -> Event.of("t", null).withSource(text), StoredEvent::source);
            keptOrRefused(List.of(text, "b"), () -> Event.of("t", null).withTags(text, "b"), StoredEvent::tags);
            keptOrRefused("v", () -> Event.of("t", null).withAttribute(text, "v"), event -> event.attributes().get(text));
            for (String name : List.of("extension", "subject", "datacontenttype")) {
                keptOrRefused(text, () -> Event.of("t", null).withAttribute(name, text), event -> event.attributes().get(name));
            }
            checkKey(text);
        }
        kept(new TypeReference<Map<String, Integer>>() {}, Map.of("😀", 1, "", 2, "data", 3));
        refused(new TypeReference<Map<String, Integer>>() {}, Map.of(LONE, 1));
        for (String name : List.of("n", "id", "data", "tags", "time", "subject", "sequence", "offset", "partition", "partitionkey")) {
            keptOrRefused(Integer.MIN_VALUE, () -> Event.of("t", null).withAttribute(name, Integer.MIN_VALUE), event -> event.attributes().get(name));
            keptOrRefused(true, () -> Event.of("t", null).withAttribute(name, true), event -> event.attributes().get(name));
        }
        String time = "2026-01-31T10:00:00.123456789+02:00";
        StoredEvent<String> dated = roundTrip(string, Event.of("t", null).withAttribute("time", time).withAttribute("n", 1).withAttribute("b", true));
        Checks.expect(Map.of("time", time, "n", 1, "b", true), dated.attributes());
        Checks.expect(OffsetDateTime.parse(time).toInstant(), dated.time());
    }

    /** An event must be alone in the stream of its key, and have that key in a read of the topic. */
    private void checkKey(String key) {
        Topic<String> topic = client.topic("values", String.class);
        String cursor = topic.read(Filter.all().fromEnd()).findFirst().orElseThrow().cursor();
        List<String> want = List.of(key);
        try {
            topic.stream(key).append(Expected.NONE, Event.of("t", key));
        } catch (IllegalArgumentException | RejectedException e) {
            Checks.expect(false, e instanceof ConflictException);
            want = List.of();
        }
        Checks.expect(want, topic.read(Filter.all().after(cursor)).flatMap(batch -> batch.events().stream()).map(StoredEvent::key).toList());
        if (!want.isEmpty()) {
            Checks.expect(want, topic.stream(key).read().map(StoredEvent::data).toList());
        }
    }

    private <T> void kept(TypeReference<T> kind, T value) {
        StoredEvent<T> event = roundTrip(kind, Event.of("t", value));
        Checks.expect(value, Objects.requireNonNull(event, () -> value + " was refused").data());
    }

    private void refused(TypeReference<?> kind, Object value) {
        Checks.expect(null, roundTrip(kind, Event.of("t", value)));
    }

    private void keptOrRefused(Object want, Supplier<Event> source, Function<StoredEvent<String>, Object> part) {
        Event event;
        try {
            event = source.get();
        } catch (IllegalArgumentException e) {
            return;
        }
        StoredEvent<String> stored = roundTrip(new TypeReference<>() {}, event);
        if (stored != null) {
            Checks.expect(want, part.apply(stored));
        }
    }

    /** Returns the stored event, or null if the append has thrown. */
    private <T> StoredEvent<T> roundTrip(TypeReference<T> kind, Event event) {
        EventStream<T> stream = client.topic("values", kind).stream("value-" + streams++);
        try {
            stream.append(Expected.NONE, event);
        } catch (IllegalArgumentException | RejectedException e) {
            Checks.expect(0L, stream.read().count());
            return null;
        }
        return stream.read().findFirst().orElseThrow();
    }
}
