package io.github.steladb.client;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;

/** An event store whose events have data of a class. It is safe for many threads. */
public final class Topic<T> {
    private final StelaClient client;
    private final Connection connection;
    private final Codec<T> codec;
    private final String name;
    private final String path;

    Topic(StelaClient client, Codec<T> codec, String name) {
        this.client = client;
        this.connection = client.connection;
        this.codec = codec;
        this.name = Arguments.segment("a topic's name", name);
        this.path = "/topics/" + Arguments.escape(name);
    }

    public String name() {
        return name;
    }

    /**
     * Creates the topic as an event store. An existing one stays as it is, and needs no permission to create topics.
     *
     * @throws RejectedException if an ordinary topic has the name
     */
    public void create() {
        create(Map.of());
    }

    /** Creates the topic with a number of partitions. An append to several streams needs a topic with one. */
    public void create(int partitions) {
        create(partitions, Map.of());
    }

    /** Creates the topic with configs. A condition needs a topic with eventstore.tags=true, which has one partition. */
    public void create(Map<String, String> configs) {
        declare(Map.of("name", name), configs);
    }

    /** Creates the topic with a number of partitions and with configs. */
    public void create(int partitions, Map<String, String> configs) {
        Arguments.check(partitions > 0, "a topic needs at least one partition");
        declare(Map.of("name", name, "partitions", partitions), configs);
    }

    private void declare(Map<String, Object> members, Map<String, String> configs) {
        Map<String, String> all = new HashMap<>(Map.copyOf(configs));
        all.putIfAbsent("eventstore.enable", "true");
        Map<String, Object> body = new HashMap<>(members);
        body.put("configs", all);
        try {
            connection.send(Request.post("/topics", body));
        } catch (RejectedException e) {
            if (!e.kind().equals("topic-exists") && !(e.kind().equals("not-authorized") && isVisible())) {
                throw e;
            }
            if (!"false".equals(configs.get("eventstore.enable"))) {
                rejectOrdinaryTopic();
            }
        }
    }

    /** A Kafka client creates a missing topic as an ordinary one. A conversion cannot be undone, so that is left to a person. */
    private void rejectOrdinaryTopic() {
        try {
            connection.send(Request.get(path + "/events?limit=1&after=end"));
        } catch (RejectedException e) {
            // Other rejections say nothing about the topic. For example, the user may only write.
            if (e.kind().equals("not-event-store")) {
                throw new RejectedException(e.status(), e.kind(), "topic " + name + " exists and is not an event store; a Kafka client may have"
                    + " created it; use another name, or convert it for good with 'stela topic alter " + name + " -c eventstore.enable=true'");
            }
        }
    }

    /** A user who may read or write a topic may also describe it. */
    private boolean isVisible() {
        try {
            connection.send(Request.get(path));
            return true;
        } catch (RejectedException e) {
            return false;
        }
    }

    /** Returns the stream of a key, without contacting the cluster. */
    public EventStream<T> stream(String key) {
        return new EventStream<>(client, codec, path, key, false);
    }

    /** Stores all events or none, each in the stream of its key, if the named streams are at their versions. The topic must have one partition. */
    public Committed append(List<Event> events, Map<String, Expected> expected) {
        return commit(events, expected, null);
    }

    /** Stores all events or none, each in the stream of its key, unless a stored event matches the condition. */
    public Committed append(List<Event> events, Condition condition) {
        return append(events, Map.of(), condition);
    }

    /** Stores all events or none, if both the versions and the condition hold. */
    public Committed append(List<Event> events, Map<String, Expected> expected, Condition condition) {
        return commit(events, expected, Objects.requireNonNull(condition, "the condition is null"));
    }

    private Committed commit(List<Event> events, Map<String, Expected> expected, Condition condition) {
        List<Event> all = events.stream().map(event -> event.identified(connection.source)).toList();
        Map<String, String> versions = new HashMap<>();
        expected.forEach((key, version) -> versions.put(Arguments.name("a stream's key", key), version.toString()));
        Map<String, Object> body = new HashMap<>(Map.of("events", all.stream().map(this::encode).toList(), "expected", versions));
        if (condition != null) {
            Map<String, Object> query = Map.of("items", condition.query());
            body.put("condition", condition.after() == null
                ? Map.of("failIfEventsMatch", query) : Map.of("failIfEventsMatch", query, "after", condition.after()));
        }
        boolean repeatable = condition != null || all.stream().anyMatch(event -> expected.getOrDefault(event.key(), Expected.ANY).isVersion());
        Reply reply = connection.send(Request.append(path + "/append", Map.of(), body, all, repeatable));
        Map<String, Long> stored = new HashMap<>();
        reply.member("versions", all).properties().forEach(stream -> stored.put(stream.getKey(), stream.getValue().asLong()));
        return new Committed(Map.copyOf(stored), reply.member("cursor", all).asText(), reply.status() == 200);
    }

    private Map<String, Object> encode(Event event) {
        Arguments.check(event.key() != null, "an event in an append to a topic needs the key of its stream: use withKey");
        Map<String, Object> members = codec.encode(event);
        members.put("partitionkey", event.key());
        return members;
    }

    /** Reads the stored events of all streams. */
    public Stream<Batch<T>> read() {
        return read(Filter.all());
    }

    /**
     * Reads some events in at least one batch. The last cursor suits a {@link Condition}. The result requests each batch
     * when you get to it, and need not be closed.
     */
    public Stream<Batch<T>> read(Filter filter) {
        return connection.pages(path + "/events", filter.parameters()).map(page -> batch(WireEvent.parse(page.text()), page.header("Cursor")));
    }

    /** Follows all streams from the topic's start. Close the subscription when you are done. */
    public Subscription<Batch<T>> subscribe() {
        return subscribe(Filter.all());
    }

    /** Follows some events. Close the subscription when you are done. */
    public Subscription<Batch<T>> subscribe(Filter filter) {
        String events = path + "/events?" + filter.parameters();
        return Subscription.open(connection, events, stop -> { }, flush -> List.of(batch(flush.events(), flush.id())));
    }

    private Batch<T> batch(List<WireEvent> events, String cursor) {
        return new Batch<>(events.stream().map(event -> new StoredEvent<>(event, event.text("partitionkey"), codec)).toList(), cursor);
    }
}
