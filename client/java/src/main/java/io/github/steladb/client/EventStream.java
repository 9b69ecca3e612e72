package io.github.steladb.client;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** The events of one key. It is cheap to create, and safe for many threads. */
public final class EventStream<T> {
    private final StelaClient client;
    private final Connection connection;
    private final Codec<T> codec;
    private final String topicPath;
    private final String key;
    private final String path;
    private final boolean allowsTruncated;

    EventStream(StelaClient client, Codec<T> codec, String topicPath, String key, boolean allowsTruncated) {
        this.client = client;
        this.connection = client.connection;
        this.codec = codec;
        this.topicPath = topicPath;
        this.key = Arguments.segment("a stream's key", key);
        this.path = topicPath + "/streams/" + Arguments.escape(key);
        this.allowsTruncated = allowsTruncated;
    }

    public String key() {
        return key;
    }

    /** Returns this stream with a {@link #handle} that decides on the rest of a truncated stream, which has forgotten its earlier commands. */
    public EventStream<T> allowTruncated() {
        return new EventStream<>(client, codec, topicPath, key, true);
    }

    /** Stores all events, or throws a {@link ConflictException} if the stream is at another version. */
    public Appended append(Expected expected, Event... events) {
        return append(expected, List.of(events));
    }

    /** Stores all events, or throws a {@link ConflictException} if the stream is at another version. */
    public Appended append(Expected expected, List<Event> events) {
        List<Event> all = events.stream().map(event -> event.identified(connection.source)).toList();
        Arguments.check(all.stream().allMatch(event -> event.key() == null || event.key().equals(key)), "an event has another key: use Topic.append");
        Map<String, String> headers = Map.of("Expected-Version", expected.toString());
        Reply reply = connection.send(Request.append(path, headers, all.stream().map(codec::encode).toList(), all, expected.isVersion()));
        return new Appended(reply.member("lastVersion", all).asLong(), reply.status() == 200 && !all.isEmpty());
    }

    /** Reads all events, including all that were acknowledged before the call. A stream that does not exist has none. */
    public Stream<StoredEvent<T>> read() {
        return read(Selection.all());
    }

    /** Reads some events. The result requests each page when you get to it, and need not be closed. */
    public Stream<StoredEvent<T>> read(Selection selection) {
        Iterator<Reply> pages = connection.pages(path, selection.parameters()).iterator();
        try {
            if (!pages.hasNext()) {
                return Stream.empty();
            }
        } catch (RejectedException e) {
            if (e.kind().equals("no-stream")) {
                return Stream.empty();
            }
            throw e;
        }
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(pages, Spliterator.ORDERED), false)
            .flatMap(page -> decode(WireEvent.parse(page.text())).stream());
    }

    /** Follows the stream from its start. Close the subscription when you are done. */
    public Subscription<StoredEvent<T>> subscribe() {
        return subscribe(Selection.all());
    }

    /** Follows some events. Close the subscription when you are done. */
    public Subscription<StoredEvent<T>> subscribe(Selection selection) {
        Arguments.check(!selection.isBackward(), "a subscription cannot go backward: use read");
        // Unlike a version, a cursor is rejected once the topic has been recreated.
        AtomicReference<String> cursor = new AtomicReference<>();
        Consumer<CountDownLatch> check = stop -> {
            QueryString query = new QueryString().add("limit", "1").add("after", Objects.requireNonNullElse(cursor.get(), "end"));
            cursor.compareAndSet(null, connection.send(Request.get(topicPath + "/events?" + query), stop).header("Cursor"));
        };
        return Subscription.open(connection, path + "?" + selection.parameters(), check, flush -> decode(flush.events()));
    }

    /**
     * Loads the stream, and appends the events that decide returns for it. After a conflict it decides again, so decide must
     * have no side effects. An exception of decide reaches the caller. The events get the ids {@code id/0}, {@code id/1} and
     * so on, so a command takes effect once in a stream, whichever process repeats it.
     */
    public Appended handle(String id, Function<List<StoredEvent<T>>, List<Event>> decide) {
        Arguments.name("a command's id", id);
        Outcome first = attempt(id, decide);
        if (first.conflict() == null) {
            return first.appended();
        }
        try (Turns.Turn turn = client.turns.await(path)) {
            long deadline = System.nanoTime() + connection.timeout;
            for (int conflicts = 0;; conflicts++) {
                Outcome outcome = attempt(id, history -> turn.decide(() -> decide.apply(history)));
                if (outcome.conflict() == null) {
                    return outcome.appended();
                }
                if (System.nanoTime() - deadline > 0) {
                    throw outcome.conflict();
                }
                TimeUnit.NANOSECONDS.sleep(Connection.backoff(conflicts));
            }
        } catch (InterruptedException e) {
            throw Connection.interrupted(e);
        }
    }

    /** Carries the conflict of a command's own append, to tell it from one that decide throws. */
    private record Outcome(Appended appended, ConflictException conflict) {}

    private Outcome attempt(String id, Function<List<StoredEvent<T>>, List<Event>> decide) {
        List<StoredEvent<T>> history = decode(client.histories.load(path));
        Pattern ownId = Pattern.compile(Pattern.quote(id) + "/\\d+");
        for (int i = history.size() - 1; i >= 0; i--) {
            if (ownId.matcher(history.get(i).id()).matches()) {
                return new Outcome(new Appended(history.get(i).version(), true), null);
            }
        }
        if (!history.isEmpty() && history.getFirst().version() > 0 && !allowsTruncated) {
            throw new RejectedException(410, "stream-truncated", "stream " + key + " is truncated: use allowTruncated() to decide on the rest");
        }
        long version = history.isEmpty() ? -1 : history.getLast().version();
        List<Event> events = new ArrayList<>();
        for (Event event : Objects.requireNonNull(decide.apply(history), "decide has returned null: return List.of() for no events")) {
            Arguments.check(event.id() == null, "decide must return events without ids");
            events.add(event.withId(id + "/" + events.size()));
        }
        try {
            return new Outcome(events.isEmpty() ? new Appended(version, false) : append(Expected.version(version), events), null);
        } catch (ConflictException e) {
            return new Outcome(null, e);
        }
    }

    private List<StoredEvent<T>> decode(List<WireEvent> events) {
        return events.stream().map(event -> new StoredEvent<>(event, key, codec)).toList();
    }
}
