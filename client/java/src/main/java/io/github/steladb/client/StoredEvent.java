package io.github.steladb.client;

import java.time.Instant;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** An event that was read. It is immutable. */
public final class StoredEvent<T> {
    private final WireEvent wire;
    private final String key;
    private final Codec<T> codec;

    StoredEvent(WireEvent wire, String key, Codec<T> codec) {
        this.wire = wire;
        this.key = key;
        this.codec = codec;
    }

    /**
     * Decodes the data as the topic's class. It returns null if the event has no data or is erased.
     *
     * @throws StelaException if the data does not fit the class, or no subclass of a sealed type has the event's type
     */
    public T data() {
        return codec.decode(wire, key);
    }

    /** Decodes the data as another class, such as {@code JsonNode}. */
    public <U> U data(Class<U> kind) {
        return codec.as(kind).decode(wire, key);
    }

    public String id() {
        return wire.text("id");
    }

    public String type() {
        return wire.text("type");
    }

    public String source() {
        return wire.text("source");
    }

    /** Returns the key of the event's stream. */
    public String key() {
        return key;
    }

    /** Returns the event's number in its stream, from 0. */
    public long version() {
        return wire.version();
    }

    /** Returns the event's offset in its partition. */
    public long offset() {
        return Long.parseLong(wire.text("offset"));
    }

    /** Returns the attribute time, which by default is the time of the append. It is null if a Kafka producer has stored none. */
    public Instant time() {
        String time = wire.text("time");
        // RFC 3339 allows leap seconds, which only the parser of Instant accepts.
        return time.isEmpty() ? null : Instant.parse(time.replaceFirst("(\\.\\d{9})\\d+", "$1"));
    }

    public List<String> tags() {
        if (wire.members().get("tags") instanceof List<?> list) { // Only a Kafka producer can store that.
            return list.stream().map(String::valueOf).toList();
        }
        String tags = wire.text("tags");
        return tags.isEmpty() ? List.of() : List.of(tags.split(","));
    }

    /** Returns the further attributes, such as subject, time, datacontenttype and extensions. */
    public Map<String, Object> attributes() {
        Map<String, Object> attributes = new LinkedHashMap<>(wire.members());
        attributes.keySet().removeAll(Event.MEMBERS);
        return Collections.unmodifiableMap(attributes);
    }

    /** Leaves out the data, which may be personal. */
    @Override
    public String toString() {
        return "StoredEvent[key=" + key + ", version=" + version() + ", type=" + type() + ", id=" + id() + "]";
    }
}
