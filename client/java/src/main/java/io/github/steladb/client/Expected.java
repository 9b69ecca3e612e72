package io.github.steladb.client;

/** The version that a stream must be at. */
public final class Expected {
    /** The stream has no events. */
    public static final Expected NONE = new Expected("none");
    /** The stream has at least one event. */
    public static final Expected EXISTS = new Expected("exists");
    /** The stream is at any version. */
    public static final Expected ANY = new Expected("any");

    private final String text;

    private Expected(String text) {
        this.text = text;
    }

    /** Expects the version of the stream's last event. The first event has version 0, and -1 is the same as {@link #NONE}. */
    public static Expected version(long version) {
        Arguments.check(version >= -1, "a version cannot be " + version + ": use a number from 0, or a constant of Expected");
        return version == -1 ? NONE : new Expected(Long.toString(version));
    }

    /** Without a version, the cluster may not recognize a repeat in a busy stream, so such a write is sent once. */
    boolean isVersion() {
        return this != EXISTS && this != ANY;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Expected expected && text.equals(expected.text);
    }

    @Override
    public int hashCode() {
        return text.hashCode();
    }

    @Override
    public String toString() {
        return text;
    }
}
