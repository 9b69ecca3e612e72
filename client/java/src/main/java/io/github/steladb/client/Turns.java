package io.github.steladb.client;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/** Runs the commands that have conflicted on a stream one by one, or all but one would conflict again in each round. */
final class Turns {
    /** For each contended stream, the turn of the last command in its line. */
    private final Map<String, Turn> lines = new ConcurrentHashMap<>();
    private final long patience;

    Turns(long patience) {
        this.patience = patience;
    }

    /** Waits for the earlier commands as long as their line moves. The order only saves work, because the cluster checks each version. */
    Turn await(String path) throws InterruptedException {
        Turn turn = new Turn(path);
        Turn previous = lines.put(path, turn);
        if (previous == null) {
            return turn;
        }
        turn.moved = previous.moved;
        try {
            for (long left = patience; left > 0 && !previous.ended.await(left, TimeUnit.NANOSECONDS);) {
                left = turn.moved.get() + patience - System.nanoTime();
            }
        } catch (InterruptedException e) {
            turn.close();
            throw e;
        }
        return turn;
    }

    /** A command's place in a line. */
    final class Turn implements AutoCloseable {
        private final String path;
        private final CountDownLatch ended = new CountDownLatch(1);
        /** When a command of the line last got as far as its decision. A turn shares it with the previous one. */
        private volatile AtomicLong moved = new AtomicLong(System.nanoTime());

        private Turn(String path) {
            this.path = path;
        }

        /** Makes a decision. One that takes longer than a second ends the turn, because it must not stop the other commands. */
        <R> R decide(Supplier<R> decision) {
            moved.set(System.nanoTime());
            CompletableFuture<Boolean> isSlow = new CompletableFuture<Boolean>().completeOnTimeout(true, 1, TimeUnit.SECONDS);
            isSlow.thenAccept(slow -> {
                if (slow) {
                    close();
                }
            });
            try {
                return decision.get();
            } finally {
                isSlow.complete(false);
            }
        }

        @Override
        public void close() {
            lines.remove(path, this);
            ended.countDown();
        }
    }
}
