package outbox

import (
	"context"
	"database/sql"
	"strings"
)

// Tx is an open transaction of your application. Create it with [Pgx], [Postgres] or [SQLite]. They
// accept no pool or connection, because a write there would commit without your data.
type Tx struct {
	run      func(ctx context.Context, query string, args ...any) (rowsAffected int64, err error)
	isSQLite bool
	prefix   string // The quoted schema and a dot, or nothing.
}

// PgxTx is implemented by pgx.Tx. The type parameter keeps pgx out of this module's dependencies, and
// the compiler infers it.
type PgxTx[Tag interface{ RowsAffected() int64 }] interface {
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)
	Commit(ctx context.Context) error
}

// Pgx wraps a pgx.Tx.
func Pgx[Tag interface{ RowsAffected() int64 }](tx PgxTx[Tag]) Tx {
	return Tx{run: func(ctx context.Context, query string, args ...any) (int64, error) {
		tag, err := tx.Exec(ctx, query, args...)
		return tag.RowsAffected(), err
	}}
}

// Postgres wraps a transaction of database/sql on PostgreSQL.
func Postgres(tx *sql.Tx) Tx {
	return Tx{run: func(ctx context.Context, query string, args ...any) (int64, error) {
		result, err := tx.ExecContext(ctx, query, args...)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}}
}

// SQLite wraps a transaction of database/sql on SQLite. Configure your driver to use BEGIN IMMEDIATE
// and a busy timeout, because the relay writes to the same file.
func SQLite(tx *sql.Tx) Tx {
	return Tx{run: Postgres(tx).run, isSQLite: true}
}

// InSchema returns a Tx that uses the tables in the given schema instead of those in the search path.
func (tx Tx) InSchema(name string) Tx {
	tx.prefix = `"` + strings.ReplaceAll(name, `"`, `""`) + `".`
	return tx
}

// exec runs a statement. Some SQLite drivers number the parameters by their first use, so $1 must
// appear before $2.
func (tx Tx) exec(ctx context.Context, query string, args ...any) (rowsAffected int64, err error) {
	return tx.run(ctx, strings.ReplaceAll(query, "{schema}", tx.prefix), args...)
}
