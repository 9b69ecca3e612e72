package io.github.steladb.client;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.json.JsonMapper;

/** A client of one cluster. It connects when it is first used. It is safe for many threads, so create one for the whole program. */
public final class StelaClient implements AutoCloseable {
    final Connection connection;
    final Histories histories;
    final Turns turns;
    private final ObjectMapper mapper;

    private StelaClient(Connection connection, long cacheBytes, ObjectMapper mapper) {
        this.connection = connection;
        this.histories = new Histories(connection, cacheBytes);
        this.turns = new Turns(connection.timeout);
        this.mapper = mapper;
    }

    public static Builder builder() {
        return new Builder();
    }

    /** Returns a topic whose events have data of a class. For a sealed type, an event's type chooses the subclass. */
    public <T> Topic<T> topic(String name, Class<T> data) {
        return new Topic<>(this, new Codec<>(mapper, mapper.constructType(data)), name);
    }

    /** Returns a topic whose events have data of a generic type. */
    public <T> Topic<T> topic(String name, TypeReference<T> data) {
        return new Topic<>(this, new Codec<>(mapper, mapper.constructType(data)), name);
    }

    /**
     * Ends the subscriptions and the retries of running calls, waits for the attempts in flight, and closes the connections.
     * Later calls throw an {@link IllegalStateException}.
     */
    @Override
    public void close() {
        connection.close();
    }

    /** The settings of a client. */
    public static final class Builder {
        private final JsonMapper.Builder json = Codec.defaults();
        private List<String> nodes = List.of("127.0.0.1:9644");
        private String source = "/stela-client";
        private Duration timeout = Duration.ofSeconds(30);
        private int connections = 32;
        private long cacheBytes = 32 << 20;
        private Path ca;
        private Path certificate;
        private Path key;
        private SSLContext sslContext;
        private String basicLogin;
        private Supplier<String> token;

        private Builder() {}

        /** Sets the HTTP addresses of the nodes, as host:port or as URLs. One string may list several with commas. Default: the local node. */
        public Builder nodes(String... addresses) {
            return nodes(List.of(addresses));
        }

        /** Sets the HTTP addresses of the nodes. */
        public Builder nodes(List<String> addresses) {
            nodes = List.copyOf(addresses);
            return this;
        }

        /** Names this program in its events. */
        public Builder source(String name) {
            source = Arguments.name("the source", name);
            return this;
        }

        /** Sets how long a call tries the nodes. Default: 30 seconds. */
        public Builder timeout(Duration duration) {
            Arguments.check(duration.compareTo(Duration.ofMillis(1)) >= 0 && duration.toDays() < 365, "the timeout must be between 1 ms and a year");
            timeout = duration;
            return this;
        }

        /** Sets how many calls are in flight at once. The others wait for their turn. Default: 32. */
        public Builder connections(int count) {
            Arguments.check(count >= 1, "connections must be at least 1");
            connections = count;
            return this;
        }

        /** Sets how much memory the streams that {@link EventStream#handle} remembers may take, or 0 for none. Default: 32 MiB. */
        public Builder cacheBytes(long bytes) {
            Arguments.check(bytes >= 0, "cacheBytes must be at least 0");
            cacheBytes = bytes;
            return this;
        }

        /** Uses TLS, and trusts the certificates in a PEM file instead of those of the JDK. */
        public Builder trust(Path caFile) {
            ca = Objects.requireNonNull(caFile);
            return this;
        }

        /** Uses TLS, and logs in with a certificate from PEM files. Stela's client.pem is both files. */
        public Builder certificate(Path certificateFile, Path keyFile) {
            certificate = Objects.requireNonNull(certificateFile);
            key = Objects.requireNonNull(keyFile);
            return this;
        }

        /** Uses TLS with a context, such as that of a Spring Boot SSL bundle, instead of PEM files. */
        public Builder sslContext(SSLContext context) {
            sslContext = Objects.requireNonNull(context);
            return this;
        }

        /** Logs in with a password. */
        public Builder login(String user, String password) {
            String pair = Arguments.name("the user", user) + ":" + Arguments.name("the password", password);
            basicLogin = "Basic " + Base64.getEncoder().encodeToString(pair.getBytes(StandardCharsets.UTF_8));
            return this;
        }

        /** Logs in with an OpenID token, which the client asks for before each request. If the supplier throws, the call retries. */
        public Builder token(Supplier<String> supplier) {
            token = Objects.requireNonNull(supplier);
            return this;
        }

        /** Changes how Jackson converts the events' data, for example by adding a module. */
        public Builder json(Consumer<JsonMapper.Builder> customizer) {
            customizer.accept(json);
            return this;
        }

        public StelaClient build() {
            boolean hasPem = ca != null || certificate != null;
            Arguments.check(!hasPem || sslContext == null, "give either PEM files or an sslContext");
            Arguments.check(basicLogin == null || token == null, "give either a user with a password, or a token");
            SSLContext tls = hasPem ? Pem.context(ca, certificate, key) : sslContext;
            Nodes all = new Nodes(nodes, tls != null, basicLogin != null || token != null);
            Connection connection = new Connection(all, source, timeout, connections, tls, authorization(basicLogin, token));
            return new StelaClient(connection, cacheBytes, json.build().copy());
        }

        private static Supplier<String> authorization(String basicLogin, Supplier<String> token) {
            if (token == null) {
                return () -> Objects.requireNonNullElse(basicLogin, "");
            }
            return () -> "Bearer " + Objects.requireNonNull(token.get(), "it has returned null").strip();
        }
    }
}
