package io.github.steladb.client;

import java.net.http.HttpRequest;
import java.nio.ByteBuffer;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicBoolean;

/** The body of one attempt. A node cannot have stored a write unless the HTTP client has asked for its body. */
final class RequestBody implements HttpRequest.BodyPublisher {
    private final HttpRequest.BodyPublisher content;
    /** Either the HTTP client or {@link #withdraw} takes the body, and only once. */
    private final AtomicBoolean taken = new AtomicBoolean();

    RequestBody(byte[] bytes) {
        content = HttpRequest.BodyPublishers.ofByteArray(bytes);
    }

    /** Returns true if the body has not been sent. It then never will be, even if an abandoned attempt still connects. */
    boolean withdraw() {
        return !taken.getAndSet(true);
    }

    @Override
    public long contentLength() {
        return content.contentLength();
    }

    @Override
    public void subscribe(Flow.Subscriber<? super ByteBuffer> subscriber) {
        if (taken.getAndSet(true)) {
            // The HTTP client fails a request whose body is shorter than its length.
            HttpRequest.BodyPublishers.noBody().subscribe(subscriber);
        } else {
            content.subscribe(subscriber);
        }
    }
}
