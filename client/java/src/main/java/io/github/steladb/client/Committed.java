package io.github.steladb.client;

import java.util.Map;

/**
 * The result of an append to a topic.
 *
 * @param versions the version of the last event in each stream
 * @param cursor the position after the events
 * @param duplicate whether the events were already stored, perhaps by an earlier attempt of the same call
 */
public record Committed(Map<String, Long> versions, String cursor, boolean duplicate) {}
