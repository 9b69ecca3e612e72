import java.nio.file.Path;
import java.util.Objects;

import io.github.steladb.client.StelaClient;

/** Runs the tests that the driver's steps cannot express. Its arguments are a node, and the file with the released API. */
final class Checks {
    private Checks() {}

    public static void main(String[] args) throws Exception {
        try (StelaClient client = StelaClient.builder().nodes(args[0]).build()) {
            new Values(client).check();
            new Behaviour(client, args[0]).check();
        }
        Api.check(Path.of(args[1]));
    }

    static void expect(Object want, Object got) {
        if (!Objects.deepEquals(want, got)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }

    /** Returns the exception of an action, whose message must contain a text. */
    static <E extends RuntimeException> E expectFailure(Class<E> kind, String text, Runnable action) {
        try {
            action.run();
        } catch (RuntimeException e) {
            if (kind.isInstance(e) && e.getMessage().contains(text)) {
                return kind.cast(e);
            }
            throw new AssertionError("want a " + kind.getSimpleName() + " with \"" + text + "\"", e);
        }
        throw new AssertionError("got no exception, want one with \"" + text + "\"");
    }
}
