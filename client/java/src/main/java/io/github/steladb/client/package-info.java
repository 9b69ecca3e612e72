/** A blocking client for Stela's event store. Start with {@link io.github.steladb.client.StelaClient}. */
package io.github.steladb.client;
