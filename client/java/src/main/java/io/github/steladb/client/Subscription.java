package io.github.steladb.client;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Queue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * Yields stored events and then new ones, each once, and resumes on another node after a failure. One thread iterates
 * over it. The loop ends when that thread is interrupted, or when any thread closes the subscription or its client.
 */
public final class Subscription<E> implements Iterable<E>, AutoCloseable {
    private final Connection connection;
    private final String path;
    /** Runs before each connection, and throws if the subscription must not resume. */
    private final Consumer<CountDownLatch> check;
    private final Function<ServerSentEvents.Flush, List<E>> decode;
    private final CountDownLatch closed = new CountDownLatch(1);
    /** The latest response, which close cancels. */
    private volatile Reply reply;

    // Only the iterating thread uses these.
    private final Queue<E> ready = new ArrayDeque<>();
    private ServerSentEvents messages;
    private String lastId;
    private int failures;

    private Subscription(Connection connection, String path, Consumer<CountDownLatch> check, Function<ServerSentEvents.Flush, List<E>> decode) {
        this.connection = connection;
        this.path = path;
        this.check = check;
        this.decode = decode;
    }

    /** Returns once the subscription has a position, so that it misses no later event. A wrong address must not look like a quiet topic. */
    static <E> Subscription<E> open(
            Connection connection, String path, Consumer<CountDownLatch> check, Function<ServerSentEvents.Flush, List<E>> decode) {
        Subscription<E> subscription = new Subscription<>(connection, path, check, decode);
        connection.subscriptions.add(subscription);
        long deadline = System.nanoTime() + connection.timeout;
        try {
            while (subscription.lastId == null) {
                IOException failure = subscription.receive();
                if (failure != null && System.nanoTime() - deadline > 0) {
                    throw new UnavailableException(failure.getMessage(), failure);
                }
            }
            return subscription;
        } catch (InterruptedException e) {
            subscription.close();
            throw Connection.interrupted(e);
        } catch (RuntimeException e) {
            subscription.close();
            throw e;
        }
    }

    /** Returns an iterator that continues after the last element that any iterator has returned. Its hasNext waits for events. */
    @Override
    public Iterator<E> iterator() {
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                return await();
            }

            @Override
            public E next() {
                // An element that hasNext has promised is returned even if another thread has closed the subscription since.
                if (ready.isEmpty() && !await()) {
                    throw new NoSuchElementException("the subscription is closed");
                }
                return ready.remove();
            }
        };
    }

    private boolean await() {
        while (!isOver() && ready.isEmpty()) {
            try {
                IOException failure = receive();
                if (failure != null && failures % 30 == 0) {
                    warn(failure);
                }
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            } catch (UnavailableException e) {
                warn(e);
            } catch (RuntimeException e) {
                if (!isOver()) {
                    close();
                    throw e;
                }
            }
        }
        return !isOver();
    }

    private boolean isOver() {
        if (Thread.currentThread().isInterrupted()) {
            close();
        }
        return closed.getCount() == 0;
    }

    private void warn(Exception failure) {
        if (!isOver()) {
            Connection.LOG.log(System.Logger.Level.WARNING, "the subscription to " + path + " is waiting: " + failure.getMessage());
        }
    }

    /** Waits for one flush. It returns null, or the failure that has ended the connection. */
    private IOException receive() throws InterruptedException {
        if (messages == null) {
            connect();
        }
        try {
            ServerSentEvents.Flush flush = messages.next();
            if (!flush.id().equals(lastId)) {
                ready.addAll(decode.apply(flush));
            }
            lastId = flush.id();
            failures = 0;
            return null;
        } catch (IOException e) {
            reply.body().cancel();
            messages = null;
            if (!isOver()) {
                connection.nodes.avoid(reply.node());
            }
            failures++;
            return e;
        }
    }

    private void connect() throws InterruptedException {
        if (reply != null) {
            closed.await(Connection.backoff(failures), TimeUnit.NANOSECONDS);
        }
        try {
            check.accept(closed);
            reply = connection.send(Request.follow(path, lastId), closed);
        } catch (UnavailableException e) {
            failures++;
            throw e;
        }
        messages = new ServerSentEvents(reply.body());
        if (isOver()) { // The thread that has closed the subscription may have seen the previous response.
            reply.body().cancel();
        }
    }

    /** Ends the subscription and closes its connection. Any thread may call it. */
    @Override
    public void close() {
        closed.countDown();
        connection.subscriptions.remove(this);
        Reply latest = reply;
        if (latest != null) {
            latest.body().cancel();
        }
    }
}
