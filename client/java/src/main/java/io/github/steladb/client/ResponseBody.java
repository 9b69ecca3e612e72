package io.github.steladb.client;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** The body of a response, which is read piece by piece. The JDK's own readers cannot give up on a node that freezes after the headers. */
final class ResponseBody implements HttpResponse.BodySubscriber<ResponseBody> {
    /** Both members are null at the body's end. */
    private record Piece(List<ByteBuffer> buffers, Throwable failure) {}

    /** It holds at most one piece of data, because the reader asks for the next one only when it takes one. */
    private final BlockingQueue<Piece> pieces = new LinkedBlockingQueue<>();
    private final CompletableFuture<Flow.Subscription> flow = new CompletableFuture<>();
    /** After a complete body, the connection may already carry another request. */
    private volatile boolean isComplete;

    /** Returns the next bytes, or null at the end. The deadline is in terms of System.nanoTime. */
    byte[] next(long deadline) throws IOException, InterruptedException {
        Piece piece = pieces.poll(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
        if (piece == null) {
            throw new HttpTimeoutException("no response in time");
        }
        if (piece.failure() != null) {
            throw new IOException(piece.failure().getMessage(), piece.failure());
        }
        if (piece.buffers() == null) {
            return null;
        }
        ByteBuffer bytes = ByteBuffer.allocate(piece.buffers().stream().mapToInt(ByteBuffer::remaining).sum());
        piece.buffers().forEach(bytes::put);
        flow.join().request(1);
        return bytes.array();
    }

    String readAll(long deadline) throws IOException, InterruptedException {
        ByteArrayOutputStream all = new ByteArrayOutputStream();
        try {
            for (byte[] bytes = next(deadline); bytes != null; bytes = next(deadline)) {
                all.writeBytes(bytes);
            }
        } catch (IOException | InterruptedException e) {
            cancel();
            throw e;
        }
        return all.toString(StandardCharsets.UTF_8);
    }

    /** Closes the connection, and wakes the reader. Any thread may call it. */
    void cancel() {
        if (!isComplete) {
            flow.thenAccept(Flow.Subscription::cancel);
        }
        onError(new IOException("the response was cancelled"));
    }

    @Override
    public CompletionStage<ResponseBody> getBody() {
        return CompletableFuture.completedStage(this);
    }

    @Override
    public void onSubscribe(Flow.Subscription subscription) {
        flow.complete(subscription);
        subscription.request(1);
    }

    @Override
    public void onNext(List<ByteBuffer> buffers) {
        pieces.add(new Piece(buffers, null));
    }

    @Override
    public void onError(Throwable failure) {
        pieces.add(new Piece(null, failure));
    }

    @Override
    public void onComplete() {
        isComplete = true;
        pieces.add(new Piece(null, null));
    }
}
