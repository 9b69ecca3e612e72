package io.github.steladb.client;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Objects;

/** Rejects what the client would otherwise send as something else. */
final class Arguments {
    private Arguments() {}

    static void check(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }

    /** Checks that UTF-8 can hold a string. Java would encode a lone surrogate as a question mark, and thus merge two names. */
    static String text(String what, String value) {
        Objects.requireNonNull(value, () -> what + " is null");
        if (value.codePoints().anyMatch(Arguments::isSurrogate)) {
            throw new IllegalArgumentException(what + " has half of a surrogate pair: do not cut a string inside a character");
        }
        return value;
    }

    static boolean isSurrogate(int codePoint) {
        return Character.getType(codePoint) == Character.SURROGATE;
    }

    static String name(String what, String value) {
        check(!text(what, value).isEmpty(), what + " cannot be empty");
        return value;
    }

    static List<String> texts(String what, List<String> values) {
        return values.stream().map(value -> name(what, value)).toList();
    }

    /** Checks a name that is a part of a path. Proxies and servers would resolve the dots. */
    static String segment(String what, String value) {
        check(!name(what, value).equals(".") && !value.equals(".."), what + " cannot be \".\" or \"..\": use another one");
        return value;
    }

    static String escape(String value) {
        return URLEncoder.encode(value, StandardCharsets.UTF_8).replace("+", "%20");
    }
}
