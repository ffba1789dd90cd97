// Package outbox enqueues events and jobs in your database transaction, deduplicates the events that
// you consume, and runs jobs. It works with pgx and with database/sql, on PostgreSQL and SQLite.
//
// Wrap your transaction with [Pgx], [Postgres] or [SQLite], and pass it to [Enqueue], [EnqueueJob] or
// [Once]. None of them commits.
//
//	err := outbox.Enqueue(ctx, outbox.Pgx(tx), outbox.Event{
//		AggregateType: "Order", AggregateID: "101", Type: "OrderPaid", Payload: order,
//	})
//
// The relay, which is the program "outbox run", delivers the events. It also passes the jobs to a
// [Worker]. The directory examples/go of this repository has a complete application.
package outbox
