package io.github.steladb.client;

import java.io.Serial;

/** No node has served the request in time, or the thread was interrupted. Nothing was stored. */
public final class UnavailableException extends StelaException {
    @Serial
    private static final long serialVersionUID = 1;

    UnavailableException(String reason, Throwable cause) {
        super("no node has served the request: " + reason, cause);
    }
}
