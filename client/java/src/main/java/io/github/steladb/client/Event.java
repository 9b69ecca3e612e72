package io.github.steladb.client;

import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;

/** A CloudEvent to append. It is immutable, so each method that begins with "with" returns a new event. */
public final class Event {
    /** The members of an event in JSON that are not among its attributes. */
    static final Set<String> MEMBERS = Set.of(
        "specversion", "id", "type", "source", "tags", "data", "data_base64",
        "sequence", "offset", "partition", "partitionkey", "partitionkeybase64");

    private final String type;
    private final Object data;
    private final String id;
    private final String source;
    private final String key;
    private final List<String> tags;
    private final Map<String, Object> attributes;

    private Event(String type, Object data, String id, String source, String key, List<String> tags, Map<String, Object> attributes) {
        this.type = type;
        this.data = data;
        this.id = id;
        this.source = source;
        this.key = key;
        this.tags = tags;
        this.attributes = attributes;
    }

    /** Returns an event whose type is the {@link EventType} of the data, or else the simple name of its record. */
    public static Event of(Object data) {
        Class<?> kind = Objects.requireNonNull(data, "an event without data needs a type: use Event.of(type, null)").getClass();
        Arguments.check(kind.isRecord() || kind.isAnnotationPresent(EventType.class),
            kind.getTypeName() + " is not a record and has no @EventType: use Event.of(type, data)");
        return of(Codec.typeOf(kind), data);
    }

    /** Returns an event of a type. A byte array is stored as it is, and other data as JSON. The data may be null. */
    public static Event of(String type, Object data) {
        return new Event(Arguments.name("an event's type", type), data, null, null, null, List.of(), Map.of());
    }

    /** Sets the id, which is random by default. With the source, it lets the cluster recognize a repeat. */
    public Event withId(String value) {
        return new Event(type, data, Arguments.name("an event's id", value), source, key, tags, attributes);
    }

    /** Replaces the client's source for this event. */
    public Event withSource(String value) {
        return new Event(type, data, id, Arguments.name("an event's source", value), key, tags, attributes);
    }

    /** Names the event's stream, for an append to a topic. */
    public Event withKey(String value) {
        return new Event(type, data, id, source, Arguments.segment("a stream's key", value), tags, attributes);
    }

    /** Sets the tags, by which queries and conditions find the event. */
    public Event withTags(String... values) {
        List<String> all = Arguments.texts("a tag", List.of(values));
        Arguments.check(all.stream().noneMatch(tag -> tag.contains(",")), "a tag cannot contain a comma: pass each tag as an argument");
        return new Event(type, data, id, source, key, all, attributes);
    }

    /** Adds an attribute, such as subject, time or correlationid. Its name consists of lower-case letters and digits. */
    public Event withAttribute(String name, String value) {
        // The cluster would leave these out.
        Arguments.check(!Arguments.text("an attribute's value", value).isEmpty() || !List.of("subject", "datacontenttype").contains(name),
            "the attribute " + name + " cannot be empty: give it a value or leave it out");
        return with(name, value);
    }

    /** Adds a numeric attribute. CloudEvents has no larger numbers, so pass a long as a string. */
    public Event withAttribute(String name, int value) {
        Arguments.check(!name.equals("subject"), "the attribute subject must be a string");
        return with(name, value);
    }

    /** Adds a boolean attribute. */
    public Event withAttribute(String name, boolean value) {
        return with(name, value);
    }

    private Event with(String name, Object value) {
        Arguments.check(!MEMBERS.contains(Arguments.name("an attribute's name", name)), name + " cannot be an attribute: give yours another name");
        Map<String, Object> all = new LinkedHashMap<>(attributes);
        all.put(name, value);
        return new Event(type, data, id, source, key, tags, Collections.unmodifiableMap(all));
    }

    /** Gives the event its id before the first attempt to send it. */
    Event identified(String defaultSource) {
        return new Event(type, data, id == null ? UUID.randomUUID().toString() : id, source == null ? defaultSource : source, key, tags, attributes);
    }

    public String type() {
        return type;
    }

    /** Returns the data, or null. */
    public Object data() {
        return data;
    }

    /** Returns the id, or null if the client is to choose one. */
    public String id() {
        return id;
    }

    /** Returns the source, or null if it is that of the client. */
    public String source() {
        return source;
    }

    /** Returns the key, or null. */
    public String key() {
        return key;
    }

    public List<String> tags() {
        return tags;
    }

    public Map<String, Object> attributes() {
        return attributes;
    }

    /** Leaves out the data, which may be personal. */
    @Override
    public String toString() {
        return "Event[type=" + type + ", id=" + id + "]";
    }
}
