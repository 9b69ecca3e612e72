package io.github.steladb.client;

import java.io.Serial;

import com.fasterxml.jackson.databind.JsonNode;

/** The cluster has rejected the request. Nothing was stored. */
public class RejectedException extends StelaException {
    @Serial
    private static final long serialVersionUID = 1;
    private static final String PREFIX = "urn:stela:problem:";

    private final int status;
    private final String kind;

    RejectedException(int status, String kind, String message) {
        super(status + ": " + message, null);
        this.status = status;
        this.kind = kind;
    }

    /** Reads a problem document, or the text of a proxy. */
    static RejectedException of(int status, String text, String authorization) {
        // A proxy may repeat the request in its error. A very short token would match other words.
        String login = authorization.substring(authorization.indexOf(' ') + 1);
        String body = login.length() < 8 ? text : text.replace(login, "(hidden)");
        JsonNode problem = Json.treeOrMissing(body);
        String type = problem.path("type").asText();
        if (!type.startsWith(PREFIX)) {
            String line = body.replaceAll("[\\s\\p{Cntrl}]+", " ");
            return new RejectedException(status, "", line.substring(0, Math.min(line.length(), 200)));
        }
        String kind = type.substring(PREFIX.length());
        String message = problem.path("title").asText() + (problem.hasNonNull("detail") ? ": " + problem.get("detail").asText() : "");
        if (kind.equals("version-conflict") || kind.equals("condition-failed")) {
            Long actual = problem.hasNonNull("actual") ? problem.get("actual").asLong() : null;
            return new ConflictException(status, kind, message, problem.path("stream").textValue(), actual);
        }
        return new RejectedException(status, kind, message);
    }

    /** Returns the HTTP status. */
    public int status() {
        return status;
    }

    /** Returns the stable name of the problem, such as "unknown-topic", or "" if a proxy has responded. */
    public String kind() {
        return kind;
    }
}
