package io.github.steladb.client;

import java.util.StringJoiner;

/** Builds the query of a URL. */
final class QueryString {
    private final StringJoiner text = new StringJoiner("&");

    /** Adds a parameter, unless its value is null or empty. */
    QueryString add(String name, String value) {
        if (value != null && !value.isEmpty()) {
            text.add(name + "=" + Arguments.escape(value));
        }
        return this;
    }

    @Override
    public String toString() {
        return text.toString();
    }
}
