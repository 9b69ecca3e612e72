package io.github.steladb.client;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Pattern;

/** The addresses of the nodes, and the one that requests go to. */
final class Nodes {
    private static final Pattern LOOPBACK = Pattern.compile("localhost|127\\.[\\d.]+|\\[::1]");

    private final List<String> urls;
    private final AtomicInteger preferred = new AtomicInteger();

    Nodes(List<String> addresses, boolean hasTls, boolean hasLogin) {
        Arguments.check(!addresses.isEmpty(), "the client needs the HTTP address of a node, such as 127.0.0.1:9644");
        // This check comes first, because the other messages quote the address, and a password may contain a comma.
        Arguments.check(addresses.stream().noneMatch(address -> address.contains("@")), "give the login as user and password, not in the address");
        urls = addresses.stream().flatMap(list -> Arrays.stream(list.split(",", -1))).map(address -> url(address.strip(), hasTls, hasLogin)).toList();
    }

    private static String url(String address, boolean hasTls, boolean hasLogin) {
        String wrong = "\"" + address + "\" is not the HTTP address of a node: use one such as 127.0.0.1:9644";
        URI url;
        try {
            url = new URI(address.contains("://") ? address : (hasTls ? "https://" : "http://") + address);
        } catch (URISyntaxException e) {
            throw new IllegalArgumentException(wrong, e);
        }
        Arguments.check(!address.contains("_") || url.getHost() != null, "Java rejects the underscore in " + address + ": use another name");
        boolean isPlain = "http".equalsIgnoreCase(url.getScheme());
        Arguments.check((isPlain || "https".equalsIgnoreCase(url.getScheme())) && url.getHost() != null && url.getPort() < 1 << 16
            && url.getQuery() == null && url.getFragment() == null, wrong);
        Arguments.check(!isPlain || !hasTls && (!hasLogin || LOOPBACK.matcher(url.getHost()).matches()), url + " is not encrypted: use https://");
        return url.toString().replaceFirst("/$", "");
    }

    int size() {
        return urls.size();
    }

    int preferred() {
        return preferred.get();
    }

    String url(int node) {
        return urls.get(node);
    }

    /** Sends later requests to the next node, unless another thread has already moved on. */
    void avoid(int node) {
        preferred.compareAndSet(node, (node + 1) % urls.size());
    }
}
