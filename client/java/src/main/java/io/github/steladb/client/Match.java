package io.github.steladb.client;

import java.util.List;

/** Selects the events that have one of the types, if there are any, and all of the tags. A query is a list of alternatives. */
public record Match(List<String> types, List<String> tags) {
    /** Copies the lists. */
    public Match {
        types = Arguments.texts("a type", types);
        tags = Arguments.texts("a tag", tags);
    }

    /** Selects the events that have one of the types. */
    public static Match ofTypes(String... types) {
        return new Match(List.of(types), List.of());
    }

    /** Selects the events that have all of the tags. */
    public static Match ofTags(String... tags) {
        return new Match(List.of(), List.of(tags));
    }
}
