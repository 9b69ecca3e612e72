package io.github.steladb.client;

import java.io.IOException;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.util.RawValue;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;

/** Converts between the data of a topic's events and the program's classes. */
final class Codec<T> {
    private final ObjectMapper mapper;
    private final JavaType dataType;
    /** The subclasses of a sealed type, by event type. It is empty for any other type. */
    private final Map<String, JavaType> subclasses = new HashMap<>();

    Codec(ObjectMapper mapper, JavaType dataType) {
        this.mapper = mapper;
        this.dataType = dataType;
        if (isFamily(dataType.getRawClass())) {
            register(dataType.getRawClass());
        }
    }

    /** Returns settings under which the usual classes read back equal, and a record may gain or lose components. */
    static JsonMapper.Builder defaults() {
        return JsonMapper.builder()
            .addModules(new Jdk8Module(), new JavaTimeModule(), new SimpleModule().setDeserializerModifier(new DerivedMembers()))
            .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
            .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS, SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
            .disable(SerializationFeature.FAIL_ON_EMPTY_BEANS)
            .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE, DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
            .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT);
    }

    static String typeOf(Class<?> kind) {
        EventType annotation = kind.getAnnotation(EventType.class);
        return annotation == null ? kind.getSimpleName() : annotation.value();
    }

    /** Java also seals an enum whose constants have bodies, and some of its own classes, such as ZoneId. */
    private static boolean isFamily(Class<?> kind) {
        return kind.isSealed() && !kind.isEnum() && !kind.getName().startsWith("java.");
    }

    private void register(Class<?> kind) {
        if (isFamily(kind)) {
            Arrays.stream(kind.getPermittedSubclasses()).forEach(this::register);
        }
        if (isFamily(kind) && Modifier.isAbstract(kind.getModifiers())) {
            return;
        }
        JavaType other = subclasses.put(typeOf(kind), mapper.getTypeFactory().constructSpecializedType(dataType, kind));
        if (other != null && !other.hasRawClass(kind)) {
            throw new IllegalArgumentException(kind.getName() + " and " + other.toCanonical() + " share an event type: use @EventType");
        }
    }

    <U> Codec<U> as(Class<U> kind) {
        return new Codec<>(mapper, mapper.constructType(kind));
    }

    /** Returns the members of an event in JSON. It throws unless the data reads back equal, because an event cannot be corrected later. */
    Map<String, Object> encode(Event event) {
        Map<String, Object> members = new LinkedHashMap<>(event.attributes());
        members.putAll(Map.of("specversion", "1.0", "id", event.id(), "type", event.type(), "source", event.source()));
        if (!event.tags().isEmpty()) {
            members.put("tags", String.join(",", event.tags()));
        }
        if (event.data() == null) {
            return members;
        }
        String failure = "the data of the event " + event.type() + " would not read back as it is: ";
        try {
            String json = null;
            if (event.data() instanceof byte[] bytes) {
                members.put("data_base64", Base64.getEncoder().encodeToString(bytes));
            } else {
                json = Json.escapeLoneSurrogates(mapper.writeValueAsString(event.data()));
                Arguments.check(!json.equals("null"), failure + "it is null in JSON; pass null, or put the value into a record");
                members.put("data", new RawValue(json));
            }
            String difference = Difference.between("data", event.data(), read(new WireEvent(members, json)));
            Arguments.check(difference == null, failure + difference);
        } catch (IOException e) {
            throw new IllegalArgumentException(failure + reason(e), e);
        }
        return members;
    }

    T decode(WireEvent event, String key) {
        try {
            return read(event);
        } catch (IOException e) {
            String place = "event " + event.text("id") + " at version " + event.version() + " of stream " + key;
            throw new StelaException("cannot read the data of " + place + ": " + reason(e), e);
        }
    }

    private T read(WireEvent event) throws IOException {
        boolean isBinary = event.members().containsKey("data_base64");
        if (!isBinary && (event.json() == null || event.json().equals("null"))) {
            return null;
        }
        if (isBinary || dataType.hasRawClass(byte[].class)) {
            if (!dataType.isTypeOrSuperTypeOf(byte[].class)) {
                throw new IOException("it is binary, but the topic's class is " + dataType.toCanonical() + "; use byte[].class");
            }
            @SuppressWarnings("unchecked") // The condition above has checked T.
            T bytes = (T) (isBinary ? Base64.getDecoder().decode(event.text("data_base64")) : event.json().getBytes(StandardCharsets.UTF_8));
            return bytes;
        }
        JavaType target = subclasses.isEmpty() ? dataType : subclasses.get(event.text("type"));
        if (target == null) {
            throw new IOException("no subclass of " + dataType.toCanonical() + " has the type " + event.text("type") + "; add one with @EventType");
        }
        return mapper.readValue(event.json(), target);
    }

    private static String reason(IOException e) {
        return e instanceof JsonProcessingException problem ? problem.getOriginalMessage() : e.getMessage();
    }
}
