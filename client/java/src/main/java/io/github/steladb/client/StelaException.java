package io.github.steladb.client;

import java.io.Serial;

/** The base of the client's exceptions. A wrong argument causes an {@link IllegalArgumentException} instead. */
public class StelaException extends RuntimeException {
    @Serial
    private static final long serialVersionUID = 1;

    StelaException(String message, Throwable cause) {
        super(message, cause);
    }
}
