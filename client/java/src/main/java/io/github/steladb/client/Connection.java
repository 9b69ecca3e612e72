package io.github.steladb.client;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpHeaders;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.time.Duration;
import java.util.Set;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import javax.net.ssl.SSLContext;

/** What all calls of a client share. */
final class Connection {
    static final System.Logger LOG = System.getLogger(StelaClient.class.getName());

    private record Response(int status, HttpHeaders headers, ResponseBody body) {}

    final Nodes nodes;
    final String source;
    /** In nanoseconds, like all times in this package. */
    final long timeout;
    /** The open subscriptions, which end with the client. */
    final Set<Subscription<?>> subscriptions = ConcurrentHashMap.newKeySet();

    private final HttpClient http;
    /** Returns the header Authorization, or "". */
    private final Supplier<String> login;
    /** Bounds the calls in flight, and with them the connections to each node. */
    private final Semaphore turns;
    private final CountDownLatch closed = new CountDownLatch(1);
    /** The history in which the program's versions were counted. A restore begins another one. */
    private final AtomicReference<String> history = new AtomicReference<>();
    private volatile long lastServed = System.nanoTime();
    private volatile boolean hasResponded;

    Connection(Nodes nodes, String source, Duration timeout, int connections, SSLContext tls, Supplier<String> login) {
        this.nodes = nodes;
        this.source = source;
        this.timeout = timeout.toNanos();
        this.login = login;
        turns = new Semaphore(connections, true);
        // A redirect would turn an append into a read that succeeds.
        HttpClient.Builder builder = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).followRedirects(HttpClient.Redirect.NEVER);
        http = (tls == null ? builder : builder.sslContext(tls)).build();
    }

    /** Returns a random wait that grows with the number of failures. */
    static long backoff(double failures) {
        return (long) (ThreadLocalRandom.current().nextDouble() * Math.min(1000, 10 * Math.pow(2, failures)) * 1e6);
    }

    Reply send(Request request) {
        return send(request, closed);
    }

    /** Sends a request to whichever node serves it. The latch ends the retries. */
    Reply send(Request request, CountDownLatch stop) {
        checkOpen();
        if (request.isLive()) {
            return new Call(this, request, System.nanoTime() + timeout, stop).run();
        }
        long deadline = awaitTurn();
        try {
            return new Call(this, request, deadline, stop).run();
        } finally {
            turns.release();
        }
    }

    /** Returns the call's deadline. A burst is no outage, so the wait for a turn counts only since the last response. */
    private long awaitTurn() {
        long queued = System.nanoTime();
        try {
            for (long wait = 0; !turns.tryAcquire(wait, TimeUnit.NANOSECONDS);) {
                // A call with less time left could only end with an unknown outcome.
                wait = deadline(queued) - timeout / 10 - System.nanoTime();
                if (wait <= 0) {
                    throw new UnavailableException("earlier requests are still waiting for a response", null);
                }
            }
        } catch (InterruptedException e) {
            throw interrupted(e);
        }
        return deadline(queued);
    }

    private long deadline(long queued) {
        return queued + Math.max(0, lastServed - queued) + timeout;
    }

    static UnavailableException interrupted(InterruptedException cause) {
        Thread.currentThread().interrupt();
        return new UnavailableException("the thread was interrupted", cause);
    }

    /** Returns the pages of a read. It requests each one when the caller gets to it. */
    Stream<Reply> pages(String path, QueryString query) {
        String first = query.add("limit", "1000").toString();
        return StreamSupport.stream(new Spliterators.AbstractSpliterator<Reply>(Long.MAX_VALUE, Spliterator.ORDERED) {
            private String next = first;

            @Override
            public boolean tryAdvance(Consumer<? super Reply> action) {
                if (next == null) {
                    return false;
                }
                Reply page = send(Request.get(path + "?" + next));
                next = page.nextQuery();
                action.accept(page);
                return true;
            }
        }, false);
    }

    String authorization() {
        return login.get();
    }

    /** Makes one attempt, which ends after the limit. It throws a RejectedException for any status but 2xx. */
    Reply attempt(int node, Request request, RequestBody body, String authorization, long limit) throws IOException, InterruptedException {
        long deadline = System.nanoTime() + limit;
        HttpRequest.Builder builder = HttpRequest.newBuilder(URI.create(nodes.url(node) + "/v1" + request.path()));
        request.headers().forEach(builder::header);
        if (body != null) {
            builder.POST(body).header("Content-Type", "application/json");
        }
        if (!authorization.isEmpty()) {
            builder.header("Authorization", authorization);
        }
        if (history.get() != null) {
            builder.header("Stela-History", history.get());
        }
        Response response = request.isLive() ? follow(builder, limit) : exchange(builder, limit);
        hasResponded = true;
        int status = response.status();
        if (status / 100 == 2 && request.isLive()) {
            return new Reply(node, status, response.headers(), null, response.body());
        }
        String text = response.body().readAll(deadline);
        if (!Call.isTemporary(status)) {
            lastServed = System.nanoTime();
        }
        if (status / 100 != 2) {
            throw RejectedException.of(status, text, authorization);
        }
        if (request.path().startsWith("/topics/")) {
            history.compareAndSet(null, response.headers().firstValue("Stela-History").orElse("0"));
        }
        return new Reply(node, status, response.headers(), text, null);
    }

    private Response exchange(HttpRequest.Builder request, long limit) throws IOException, InterruptedException {
        HttpResponse<ResponseBody> response = http.send(request.timeout(Duration.ofNanos(limit)).build(), info -> new ResponseBody());
        return new Response(response.statusCode(), response.headers(), response.body());
    }

    /** Limits only the wait for the headers. From Java 26 on, a request's own timeout would also end the body. */
    private Response follow(HttpRequest.Builder request, long limit) throws IOException, InterruptedException {
        ResponseBody body = new ResponseBody();
        // The future of sendAsync completes in the common pool, which the program may keep busy.
        CompletableFuture<Response> response = new CompletableFuture<>();
        CompletableFuture<?> sent = http.sendAsync(request.build(), info -> {
            response.complete(new Response(info.statusCode(), info.headers(), body));
            return body;
        });
        sent.exceptionally(failure -> {
            response.completeExceptionally(failure);
            return null;
        });
        try {
            return response.get(limit, TimeUnit.NANOSECONDS);
        } catch (ExecutionException e) {
            throw e.getCause() instanceof IOException cause ? cause : new IOException(e.getCause());
        } catch (InterruptedException | TimeoutException e) {
            sent.cancel(true);
            body.cancel();
            if (e instanceof InterruptedException interrupt) {
                throw interrupt;
            }
            throw new HttpTimeoutException("request timed out");
        }
    }

    /** Words the failure of an attempt. */
    String describe(int node, Exception failure) {
        String reason = failure.getMessage() == null ? failure.getClass().getSimpleName() : failure.getMessage();
        return nodes.url(node) + ": " + reason + (hasResponded ? "" : "; check the HTTP port, and whether it needs TLS");
    }

    void checkOpen() {
        if (closed.getCount() == 0) {
            throw new IllegalStateException("the client is closed");
        }
    }

    void close() {
        closed.countDown();
        subscriptions.forEach(Subscription::close);
        http.close();
    }
}
