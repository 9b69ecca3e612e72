package io.github.steladb.client;

import java.util.List;
import java.util.Map;

/** Selects events of a topic. It is immutable, so each method returns a new filter. */
public final class Filter {
    private static final Filter ALL = new Filter(null, null, null);

    private final List<Match> query;
    private final String prefix;
    private final String after;

    private Filter(List<Match> query, String prefix, String after) {
        this.query = query;
        this.prefix = prefix;
        this.after = after;
    }

    /** Selects all events from the topic's start. */
    public static Filter all() {
        return ALL;
    }

    /** Selects the events that match any of the alternatives. */
    public Filter query(List<Match> alternatives) {
        return new Filter(List.copyOf(alternatives), prefix, after);
    }

    /** Selects the streams whose keys start with the text. */
    public Filter prefix(String text) {
        return new Filter(query, Arguments.text("the prefix", text), after);
    }

    /** Starts after the cursor of a {@link Batch}. With null, it starts at the topic's start. */
    public Filter after(String cursor) {
        return new Filter(query, prefix, cursor);
    }

    /** Starts at the topic's end, so that a subscription gets only new events. */
    public Filter fromEnd() {
        return after("end");
    }

    QueryString parameters() {
        return new QueryString().add("query", query == null ? null : Json.write(Map.of("items", query))).add("prefix", prefix).add("after", after);
    }
}
