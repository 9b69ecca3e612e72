import java.lang.ref.Reference;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.stream.IntStream;
import java.util.stream.StreamSupport;

import io.github.steladb.client.Appended;
import io.github.steladb.client.ConflictException;
import io.github.steladb.client.Event;
import io.github.steladb.client.EventStream;
import io.github.steladb.client.Expected;
import io.github.steladb.client.Filter;
import io.github.steladb.client.OutcomeUnknownException;
import io.github.steladb.client.RejectedException;
import io.github.steladb.client.Selection;
import io.github.steladb.client.StelaClient;
import io.github.steladb.client.StelaException;
import io.github.steladb.client.StoredEvent;
import io.github.steladb.client.Subscription;
import io.github.steladb.client.Topic;
import io.github.steladb.client.UnavailableException;

/** Checks subscriptions, commands, interrupts and arguments. */
final class Behaviour {
    private final StelaClient client;
    private final String node;
    private final Topic<Integer> topic;

    Behaviour(StelaClient client, String node) {
        this.client = client;
        this.node = node;
        this.topic = client.topic("behaviour", Integer.class);
    }

    void check() throws Exception {
        topic.create();
        topic.create();
        checkPages();
        checkSubscriptionsFromTheEnd();
        checkEnd((subscription, reader) -> subscription.close(), client);
        checkEnd((subscription, reader) -> reader.interrupt(), client);
        StelaClient other = StelaClient.builder().nodes(node).build();
        checkEnd((subscription, reader) -> other.close(), other);
        Checks.expectFailure(IllegalStateException.class, "closed", () -> other.topic("behaviour", Integer.class).stream("a").read());
        checkCommands();
        checkBurst();
        checkRecreatedTopic();
        checkOrdinaryTopic();
        checkForeignData();
        checkSilentNode();
        checkSilentSubscription();
        checkIdleConnection();
        checkArguments();
    }

    private void checkPages() {
        EventStream<Integer> stream = topic.stream("long");
        for (int start = 0; start < 1500; start += 500) {
            stream.append(Expected.version(start - 1), IntStream.range(start, start + 500).mapToObj(n -> Event.of("t", n)).toList());
        }
        Checks.expect(IntStream.range(0, 1500).boxed().toList(), stream.read().map(StoredEvent::data).toList());
        Checks.expect(1499, stream.read(Selection.all().backward()).findFirst().orElseThrow().data());
        Checks.expect(1500, topic.read(Filter.all().prefix("lo")).mapToInt(batch -> batch.events().size()).sum());
        Checks.expect(new Appended(1499, false), stream.append(Expected.version(1499)));
    }

    private void checkSubscriptionsFromTheEnd() {
        EventStream<Integer> stream = topic.stream("long");
        try (var events = stream.subscribe(Selection.all().fromEnd()); var batches = topic.subscribe(Filter.all().fromEnd())) {
            stream.append(Expected.ANY, Event.of("t", -1));
            Checks.expect(-1, events.iterator().next().data());
            var first = StreamSupport.stream(batches.spliterator(), false).flatMap(batch -> batch.events().stream()).findFirst();
            Checks.expect(-1, first.orElseThrow().data());
        }
    }

    /** Ends a subscription from another thread while its loop waits for events. */
    private static void checkEnd(BiConsumer<Subscription<?>, Thread> end, StelaClient owner) throws Exception {
        var subscription = owner.topic("behaviour", Integer.class).stream("quiet").subscribe();
        var loop = new FutureTask<>(() -> subscription.iterator().hasNext());
        Thread reader = new Thread(loop);
        reader.start();
        while (reader.isAlive() && reader.getState() != Thread.State.TIMED_WAITING) {
            Thread.yield();
        }
        end.accept(subscription, reader);
        Checks.expect(false, loop.get());
    }

    private void checkCommands() {
        EventStream<Integer> stream = topic.stream("commands");
        Checks.expect(new Appended(-1, false), stream.handle("nothing", history -> List.of()));
        List<Integer> sizes = new ArrayList<>();
        Appended result = stream.handle("raced", history -> {
            sizes.add(history.size());
            if (history.isEmpty()) {
                stream.append(Expected.NONE, Event.of("t", 1));
            }
            return List.of(Event.of("t", 2));
        });
        Checks.expect(List.of(new Appended(1, false), List.of(0, 1)), List.of(result, sizes));
        // The conflict of another append is the caller's, and must not cause another decision.
        Checks.expectFailure(ConflictException.class, "409", () -> stream.handle("foreign", history -> {
            sizes.add(history.size());
            stream.append(Expected.NONE, Event.of("t", 1));
            return List.of();
        }));
        Checks.expect(List.of(0, 1, 2), sizes);
        List<Event> identified = List.of(Event.of("t", 1).withId("a"));
        Checks.expectFailure(IllegalArgumentException.class, "without ids", () -> stream.handle("c", history -> identified));
    }

    /** More threads than connections all get their turn. */
    private void checkBurst() throws Exception {
        try (StelaClient narrow = StelaClient.builder().nodes(node).connections(2).build();
                ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor()) {
            EventStream<Integer> stream = narrow.topic("behaviour", Integer.class).stream("burst");
            Callable<Appended> append = () -> stream.append(Expected.ANY, Event.of("t", 1));
            for (Future<Appended> result : threads.invokeAll(Collections.nCopies(64, append))) {
                result.get();
            }
            Checks.expect(64L, stream.read().count());
        }
    }

    /** Neither a subscription nor a command may take the events of a new topic for those of the deleted one. */
    private void checkRecreatedTopic() throws Exception {
        Topic<Integer> recreated = client.topic("recreated", Integer.class);
        EventStream<Integer> stream = recreated.stream("a");
        Function<List<StoredEvent<Integer>>, List<Event>> repeatFirst = history -> List.of(Event.of("t", history.get(0).data()));
        recreated.create();
        stream.append(Expected.NONE, Event.of("t", 1));
        stream.handle("old", repeatFirst);
        try (var events = stream.subscribe(Selection.all().fromEnd())) {
            HttpRequest delete = HttpRequest.newBuilder(URI.create("http://" + node + "/v1/topics/recreated")).DELETE().build();
            Checks.expect(2, HttpClient.newHttpClient().send(delete, HttpResponse.BodyHandlers.discarding()).statusCode() / 100);
            recreated.create();
            stream.append(Expected.NONE, Event.of("t", 2), Event.of("t", 3), Event.of("t", 4));
            Checks.expectFailure(RejectedException.class, "", events.iterator()::next);
        }
        stream.handle("new", repeatFirst);
        Checks.expect(List.of(2, 3, 4, 2), stream.read().map(StoredEvent::data).toList());
    }

    /** An event that does not fit the class fails alone, and is never rounded to fit. */
    private void checkForeignData() throws Exception {
        String odd = "{\"\\ud800\":" + "[".repeat(50) + "]".repeat(50) + "}";
        String body = "[{\"specversion\":\"1.0\",\"id\":\"1\",\"type\":\"t\",\"source\":\"/other\",\"data\": " + odd + " }]";
        HttpRequest request = HttpRequest.newBuilder(URI.create("http://" + node + "/v1/topics/behaviour/streams/odd"))
            .headers("Content-Type", "application/json", "Expected-Version", "none").POST(HttpRequest.BodyPublishers.ofString(body)).build();
        Checks.expect(201, HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.discarding()).statusCode());
        Checks.expect(odd, new String(topic.stream("odd").read().findFirst().orElseThrow().data(byte[].class), StandardCharsets.UTF_8));

        client.topic("behaviour", Object.class).stream("foreign").append(Expected.NONE, Event.of("t", 1.5), Event.of("t", 2));
        List<StoredEvent<Integer>> events = topic.stream("foreign").read().toList();
        Checks.expectFailure(StelaException.class, "at version 0", events.get(0)::data);
        Checks.expect(List.of(1.5, 2), List.of(events.get(0).data(Double.class), events.get(1).data()));
    }

    /** An interrupt says whether the append may have been stored, and stays set. */
    private void checkSilentNode() throws Exception {
        try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
                StelaClient waiting = StelaClient.builder().nodes("127.0.0.1:" + silent.getLocalPort()).build()) {
            EventStream<Integer> stream = waiting.topic("t", Integer.class).stream("a");
            var append = new FutureTask<>(() -> {
                Event event = Event.of("t", 1);
                var unknown = Checks.expectFailure(OutcomeUnknownException.class, "interrupted", () -> stream.append(Expected.NONE, event));
                Checks.expectFailure(UnavailableException.class, "interrupted", () -> stream.append(Expected.NONE, unknown.events()));
                return Thread.interrupted() && unknown.events().get(0).id() != null;
            });
            Thread writer = new Thread(append);
            writer.start();
            try (var connection = silent.accept()) {
                int next = 0;
                while (next != ']' && next >= 0) { // The bracket ends the request's body.
                    next = connection.getInputStream().read();
                }
                writer.interrupt();
                Checks.expect(true, append.get());
            }
        }
    }

    /** A Kafka listener that starts first creates the topic as an ordinary one. */
    private void checkOrdinaryTopic() {
        Topic<Integer> ordinary = client.topic("ordinary", Integer.class);
        ordinary.create(Map.of("eventstore.enable", "false"));
        ordinary.create(Map.of("eventstore.enable", "false"));
        Checks.expectFailure(RejectedException.class, "stela topic alter ordinary -c eventstore.enable=true", ordinary::create);
    }

    /** A subscription gives up on a node that sends no headers, and closes its connection. */
    private void checkSilentSubscription() throws Exception {
        try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
                StelaClient waiting = StelaClient.builder().nodes("127.0.0.1:" + silent.getLocalPort()).timeout(Duration.ofSeconds(1)).build()) {
            Checks.expectFailure(UnavailableException.class, "timed out", () -> waiting.topic("t", Integer.class).subscribe());
            try (var connection = silent.accept()) {
                connection.setSoTimeout(30_000);
                Checks.expect(true, new String(connection.getInputStream().readAllBytes(), StandardCharsets.UTF_8).contains("text/event-stream"));
            }
        }
    }

    /** Closing the client closes a connection that it has kept for the next call. */
    private void checkIdleConnection() throws Exception {
        try (var server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            StelaClient idle = StelaClient.builder().nodes("127.0.0.1:" + server.getLocalPort()).build();
            var read = new FutureTask<>(() -> idle.topic("t", Integer.class).stream("a").read().count());
            Thread.startVirtualThread(read);
            try (var connection = server.accept()) {
                connection.setSoTimeout(10_000); // The JDK itself closes an idle connection after 30 seconds.
                Checks.expect((int) 'G', connection.getInputStream().read());
                connection.getOutputStream().write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]".getBytes(StandardCharsets.UTF_8));
                Checks.expect(0L, read.get());
                idle.close();
                connection.getInputStream().readAllBytes();
                Reference.reachabilityFence(idle);
            }
        }
    }

    private void checkArguments() {
        Map.<String, Runnable>of(
            "not in the address", () -> StelaClient.builder().nodes("https://ada:secret@127.0.0.1:1").build(),
            "not encrypted", () -> StelaClient.builder().nodes("node.invalid:1").login("ada", "secret").build(),
            "not the HTTP address", () -> StelaClient.builder().nodes("kafka://127.0.0.1:1").build(),
            "or a token", () -> StelaClient.builder().login("ada", "secret").token(() -> "t").build(),
            "cannot load", () -> StelaClient.builder().trust(Path.of("missing.pem")).build(),
            "use Event.of(type, data)", () -> Event.of("a type without data"),
            "another key", () -> topic.stream("a").append(Expected.ANY, Event.of("t", 1).withKey("b")),
            "use withKey", () -> topic.append(List.of(Event.of("t", 1)), Map.of()),
            "cannot go backward", () -> topic.stream("a").subscribe(Selection.all().backward()),
            "data is a java.lang.String, but would be a java.lang.Integer", () -> topic.stream("a").append(Expected.ANY, Event.of("t", "1"))
        ).forEach((text, action) -> Checks.expectFailure(IllegalArgumentException.class, text, action));
    }
}
