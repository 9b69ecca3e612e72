package io.github.steladb.client;

/**
 * The result of an append or a command.
 *
 * @param version the version of the last event, or of the stream if there were no events
 * @param duplicate whether the events were already stored, perhaps by an earlier attempt of the same call
 */
public record Appended(long version, boolean duplicate) {}
