package io.github.steladb.client;

import java.util.List;

/** Events of a topic, and the position after them. A batch may be empty. */
public record Batch<T>(List<StoredEvent<T>> events, String cursor) {}
