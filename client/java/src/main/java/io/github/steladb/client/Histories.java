package io.github.steladb.client;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Remembers the streams that commands have read, so that the next command reads only the new events. */
final class Histories {
    /**
     * A prefix of a stream. It never changes, so concurrent commands can share it.
     *
     * @param origin names the topic, the cluster's history and the stream's start; an erasure, a truncation and a restore change it
     * @param bytes an estimate of the memory that the events take
     */
    private record Prefix(List<WireEvent> events, String origin, long bytes) {}

    /** What the map and the strings of an event take beyond their text. */
    private static final int EVENT_OVERHEAD = 1000;

    private final Connection connection;
    private final long maxBytes;
    /** The keys are the streams' paths. The least recently used comes first. The lock of this object guards it and bytes. */
    private final Map<String, Prefix> prefixes = new LinkedHashMap<>();
    /** The sum over all prefixes, which is at most maxBytes. */
    private long bytes;

    Histories(Connection connection, long maxBytes) {
        this.connection = connection;
        this.maxBytes = maxBytes;
    }

    /** Returns all events of a stream. It always asks the cluster, which also confirms the remembered ones. */
    List<WireEvent> load(String path) {
        for (Prefix known = recall(path);; known = null) {
            try {
                Prefix whole = extend(path, known);
                if (whole != null) {
                    remember(path, whole);
                    return whole.events();
                }
            } catch (RejectedException e) {
                if (known == null && e.kind().equals("no-stream")) {
                    return List.of();
                }
                if (known == null) {
                    throw e;
                }
            }
            forget(path);
        }
    }

    /** Returns null if the stream's origin has changed. */
    private Prefix extend(String path, Prefix known) {
        List<WireEvent> events = new ArrayList<>(known == null ? List.of() : known.events());
        String origin = known == null ? null : known.origin();
        long size = known == null ? path.length() : known.bytes();
        QueryString query = new QueryString().add("from", known == null ? null : Long.toString(events.getLast().version() + 1));
        for (Iterator<Reply> pages = connection.pages(path, query).iterator(); pages.hasNext();) {
            Reply page = pages.next();
            String tag = page.header("ETag");
            String present = tag.contains("-") ? tag.substring(tag.indexOf('-') + 1) + " " + page.header("Stream-Start") : "";
            if (origin != null && !origin.equals(present)) {
                return null;
            }
            origin = present;
            List<WireEvent> added = WireEvent.parse(page.text());
            events.addAll(added);
            size += added.isEmpty() ? 0 : page.text().length() + (long) EVENT_OVERHEAD * added.size();
        }
        return new Prefix(events, origin, size);
    }

    private synchronized Prefix recall(String path) {
        return prefixes.get(path);
    }

    private synchronized void remember(String path, Prefix prefix) {
        forget(path);
        if (prefix.origin().isEmpty() || prefix.events().isEmpty() || prefix.bytes() > maxBytes) {
            return;
        }
        prefixes.put(path, prefix);
        bytes += prefix.bytes();
        while (bytes > maxBytes) {
            forget(prefixes.keySet().iterator().next());
        }
    }

    private synchronized void forget(String path) {
        Prefix prefix = prefixes.remove(path);
        bytes -= prefix == null ? 0 : prefix.bytes();
    }
}
