package io.github.steladb.client;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;

/**
 * A request to any node.
 *
 * @param path the path below /v1, with the query
 * @param body the body of a POST, or null for a GET
 * @param events what the request appends, or null if it is no append
 * @param repeatable whether the request may be sent again after an attempt that may have stored it
 */
record Request(String path, Map<String, String> headers, byte[] body, List<Event> events, boolean repeatable) {
    private static final String EVENT_STREAM = "text/event-stream";

    static Request get(String path) {
        return new Request(path, Map.of(), null, null, true);
    }

    static Request post(String path, Object document) {
        return append(path, Map.of(), document, null, true);
    }

    static Request append(String path, Map<String, String> headers, Object document, List<Event> events, boolean repeatable) {
        return new Request(path, headers, Json.write(document).getBytes(StandardCharsets.UTF_8), events, repeatable);
    }

    static Request follow(String path, String lastId) {
        Map<String, String> headers = lastId == null ? Map.of("Accept", EVENT_STREAM) : Map.of("Accept", EVENT_STREAM, "Last-Event-ID", lastId);
        return new Request(path, headers, null, null, true);
    }

    /** Says that the caller reads the body of a successful response as it arrives. */
    boolean isLive() {
        return EVENT_STREAM.equals(headers.get("Accept"));
    }
}
