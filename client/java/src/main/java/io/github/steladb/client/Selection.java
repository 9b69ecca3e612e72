package io.github.steladb.client;

import java.util.List;

/** Selects events of a stream. It is immutable, so each method returns a new selection. */
public final class Selection {
    private static final Selection ALL = new Selection(null, List.of(), false);

    private final String from;
    private final List<String> types;
    private final boolean backward;

    private Selection(String from, List<String> types, boolean backward) {
        this.from = from;
        this.types = types;
        this.backward = backward;
    }

    /** Selects all events from the stream's start. */
    public static Selection all() {
        return ALL;
    }

    /** Sets the first version that you get. To resume, pass the last version plus one. */
    public Selection from(long version) {
        Arguments.check(version >= 0, "a read cannot start at version " + version + ": use a number from 0");
        return new Selection(Long.toString(version), types, backward);
    }

    /** Starts at the stream's end, so that a subscription gets only new events. */
    public Selection fromEnd() {
        return new Selection("end", types, backward);
    }

    /** Selects the events that have one of the types. */
    public Selection types(String... names) {
        return new Selection(from, Arguments.texts("a type", List.of(names)), backward);
    }

    /** Reads the newest event first. A subscription cannot do that. */
    public Selection backward() {
        return new Selection(from, types, true);
    }

    boolean isBackward() {
        return backward;
    }

    QueryString parameters() {
        QueryString parameters = new QueryString().add("from", from).add("direction", backward ? "backward" : null);
        types.forEach(type -> parameters.add("type", type));
        return parameters;
    }
}
