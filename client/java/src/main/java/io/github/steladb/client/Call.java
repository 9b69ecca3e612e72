package io.github.steladb.client;

import java.io.IOException;
import java.security.cert.CertificateException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/** Tries the nodes with one request. It keeps track of whether an attempt may have stored a write. */
final class Call {
    private static final Pattern BAD_HANDSHAKE = Pattern.compile("(?i)unrecognized SSL message|fatal alert: \\w*(certificate|unknown_ca)");
    private static final long MARGIN = TimeUnit.MILLISECONDS.toNanos(50);

    private final Connection connection;
    private final Request request;
    private final long deadline;
    private final CountDownLatch stop;

    private boolean mayBeStored;
    private int failures;
    private int badHandshakes;
    // These describe the last failure.
    private Exception cause;
    private String reason;
    private long wait;

    Call(Connection connection, Request request, long deadline, CountDownLatch stop) {
        this.connection = connection;
        this.request = request;
        this.deadline = deadline;
        this.stop = stop;
    }

    static boolean isTemporary(int status) {
        return status == 408 || status == 429 || status >= 502 && status <= 504;
    }

    Reply run() {
        try {
            do {
                Reply reply = attempt();
                if (reply != null) {
                    return reply;
                }
            } while (mayRetry() && !stop.await(wait, TimeUnit.NANOSECONDS));
        } catch (InterruptedException e) {
            UnavailableException interrupted = Connection.interrupted(e);
            throw isUnknown() ? new OutcomeUnknownException("the thread was interrupted", e, request.events()) : interrupted;
        } catch (RuntimeException e) {
            // The cluster looks for a repeat before it reports a conflict or a reused id.
            boolean isSettled = e instanceof ConflictException || e instanceof RejectedException rejected && rejected.kind().equals("reused-id");
            throw isUnknown() && !isSettled ? new OutcomeUnknownException(e.getMessage(), e, request.events()) : e;
        }
        throw isUnknown() ? new OutcomeUnknownException(reason, cause, request.events()) : new UnavailableException(reason, cause);
    }

    private boolean isUnknown() {
        return mayBeStored && request.events() != null;
    }

    private boolean mayRetry() {
        return badHandshakes < connection.nodes.size() && (request.repeatable() || !mayBeStored) && deadline - System.nanoTime() > 2 * wait + MARGIN;
    }

    /** Returns null after a failure that another attempt may overcome, and throws after any other. */
    private Reply attempt() throws InterruptedException {
        failures++;
        connection.checkOpen();
        String authorization;
        try {
            authorization = connection.authorization();
        } catch (RuntimeException e) {
            return failed(e, "the token supplier failed: " + e, Connection.backoff(failures));
        }
        Arguments.check(authorization.chars().allMatch(c -> c >= ' ' && c <= '~'), "the token must be one line of ASCII");

        Nodes nodes = connection.nodes;
        int node = nodes.preferred();
        long limit = Math.max(1, Math.min(deadline - System.nanoTime(), connection.timeout / Math.min(3, nodes.size())));
        long backoff = Connection.backoff((double) failures / nodes.size());
        RequestBody body = request.body() == null ? null : new RequestBody(request.body());
        try {
            return connection.attempt(node, request, body, authorization, limit);
        } catch (RejectedException e) {
            // A proxy's 503 may follow a request that it has passed on.
            mayBeStored |= e.status() >= 500 && (e.kind().isEmpty() || e.status() != 501 && e.status() != 503);
            if (!isTemporary(e.status())) {
                throw e;
            }
            nodes.avoid(node);
            return failed(e, connection.describe(node, e), e.status() == 429 ? TimeUnit.SECONDS.toNanos(1) : backoff);
        } catch (IOException e) {
            boolean hasLeft = body != null && !body.withdraw();
            nodes.avoid(node);
            if (isBadHandshake(e)) {
                badHandshakes++;
                return failed(e, nodes.url(node) + ": " + e.getMessage() + "; check that this port has TLS, and the client's certificates", backoff);
            }
            mayBeStored |= hasLeft;
            return failed(e, connection.describe(node, e), backoff);
        } catch (InterruptedException | RuntimeException e) {
            mayBeStored |= body != null && !body.withdraw();
            throw e;
        }
    }

    private Reply failed(Exception failure, String description, long pause) {
        cause = failure;
        reason = description;
        wait = pause;
        return null;
    }

    /** Tells wrong settings from a node that has died during a handshake, which Java reports with the same class. */
    private static boolean isBadHandshake(Throwable failure) {
        for (Throwable link = failure; link != null; link = link.getCause()) {
            if (link instanceof CertificateException || link instanceof SSLException && BAD_HANDSHAKE.matcher(link.toString()).find()) {
                return true;
            }
        }
        return false;
    }
}
