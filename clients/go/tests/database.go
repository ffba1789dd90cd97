// Package tests has the tests that need a database. clients/tests/test_go_client.py runs them.
package tests

import (
	"database/sql"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib" // Registers "pgx".
	_ "github.com/mattn/go-sqlite3"    // Registers "sqlite3".

	"outbox.invalid/clients/go/outbox"
)

// Open takes a URL in the relay's format. It also returns the function that wraps a transaction.
func Open(url, schema string) (*sql.DB, func(*sql.Tx) outbox.Tx, error) {
	if path, isSQLite := strings.CutPrefix(url, "sqlite://"); isSQLite {
		db, err := sql.Open("sqlite3", path+"?_txlock=immediate&_busy_timeout=30000")
		return db, outbox.SQLite, err
	}
	db, err := sql.Open("pgx", url)
	return db, func(tx *sql.Tx) outbox.Tx { return outbox.Postgres(tx).InSchema(schema) }, err
}
