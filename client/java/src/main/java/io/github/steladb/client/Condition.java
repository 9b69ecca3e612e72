package io.github.steladb.client;

import java.util.List;

/**
 * Rejects an append if an event matches the query.
 *
 * @param query the alternatives
 * @param after the last cursor of a read, so that only later events count; with null, all events count
 */
public record Condition(List<Match> query, String after) {
    /** Copies the query. */
    public Condition {
        query = List.copyOf(query);
    }
}
