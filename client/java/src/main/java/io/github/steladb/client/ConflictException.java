package io.github.steladb.client;

import java.io.Serial;
import java.util.Optional;

/** A stream was at another version, or an event matched the condition. Read and decide again. */
public final class ConflictException extends RejectedException {
    @Serial
    private static final long serialVersionUID = 1;

    private final String key;
    private final Long actual;

    ConflictException(int status, String kind, String message, String key, Long actual) {
        super(status, kind, message);
        this.key = key;
        this.actual = actual;
    }

    /** Returns the key of the stream that was at another version, if the node has named it. */
    public Optional<String> key() {
        return Optional.ofNullable(key);
    }

    /** Returns the version of that stream, which is -1 without events. It is empty if a condition has failed. */
    public Optional<Long> actual() {
        return Optional.ofNullable(actual);
    }
}
