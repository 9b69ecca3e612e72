package io.github.steladb.client;

import java.io.Serial;
import java.util.List;

/** An append may have been stored. */
public final class OutcomeUnknownException extends StelaException {
    @Serial
    private static final long serialVersionUID = 1;

    private final transient List<Event> events;

    OutcomeUnknownException(String reason, Throwable cause, List<Event> events) {
        super("the write may have been stored: " + reason, cause);
        this.events = events;
    }

    /** Returns the events with their ids. Append them again at the same version. Without one, first look for their ids in the stream. */
    public List<Event> events() {
        return events;
    }
}
