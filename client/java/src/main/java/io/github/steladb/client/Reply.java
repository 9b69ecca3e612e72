package io.github.steladb.client;

import java.net.http.HttpHeaders;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

import com.fasterxml.jackson.databind.JsonNode;

/** A successful response. That of a live request has an unread body, and any other has its text. */
record Reply(int node, int status, HttpHeaders headers, String text, ResponseBody body) {
    private static final Pattern NEXT = Pattern.compile("\\?([^>]*)>; *rel=\"?next");

    /** Returns a header, or "" if it is missing. */
    String header(String name) {
        return headers.firstValue(name).orElse("");
    }

    /** Returns the query for the next page, or null. The link's path does not count, because a proxy may serve the API below another one. */
    String nextQuery() {
        Matcher link = NEXT.matcher(header("Link"));
        return link.find() ? link.group(1) : null;
    }

    /** Returns a member of the response to an append. Without it, something other than a node has responded. */
    JsonNode member(String name, List<Event> events) {
        JsonNode member = Json.treeOrMissing(text).get(name);
        if (member == null) {
            throw new OutcomeUnknownException(Json.unexpected(null).getMessage(), null, events);
        }
        return member;
    }
}
