package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// Go's strings are UTF-8, but a session assumes the database's encoding unless it is told otherwise.
// Version 0.8 has not told it, so its schemas in such a database have garbled text. They must stay that
// way, or new events and erasures would miss the rows of their keys.

// convertedMark ends the fingerprint of a schema whose sessions must ask for the conversion. It also
// keeps out the instances that would not.
const convertedMark = " utf8"

var errGarbled = errors.New("other programs see garbled text, because this version's tables have UTF-8 " +
	"in a database with another encoding: raise Config.Version")

// setEncoding makes PostgreSQL convert a new connection's text, if the schema's text is converted.
func (s *store) setEncoding(ctx context.Context, conn *pgx.Conn) error {
	session := conn.PgConn()
	storesBytes := session.ParameterStatus("server_encoding") == "SQL_ASCII"
	if storesBytes || session.ParameterStatus("client_encoding") == "UTF8" || s.garbled.Load() {
		return nil
	}
	session.CustomData()["converts"] = true
	_, err := conn.Exec(ctx, `set client_encoding = 'UTF8'`)
	return err
}

// needsConversion reports whether setEncoding has changed the connection's encoding.
func needsConversion(conn *pgx.Conn) bool { return conn.PgConn().CustomData()["converts"] != nil }
