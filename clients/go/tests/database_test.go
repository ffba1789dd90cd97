package tests

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/jackc/pgx/v5"

	"outbox.invalid/clients/go/outbox"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// begin uses the driver that test_go_client.py has chosen: "sql", or one of pgx's query modes.
func begin(t *testing.T) (tx outbox.Tx, commit, rollback func()) {
	ctx, url, schema, driver := t.Context(), os.Getenv("URL"), os.Getenv("SCHEMA"), os.Getenv("DRIVER")
	if url == "" {
		t.Skip("run scripts/check-clients -k go_client, which provides the database")
	}
	if driver == "sql" {
		db, wrap, err := Open(url, schema)
		must(t, err)
		t.Cleanup(func() { db.Close() })
		tx, err := db.BeginTx(ctx, nil)
		must(t, err)
		return wrap(tx), func() { must(t, tx.Commit()) }, func() { must(t, tx.Rollback()) }
	}
	conn, err := pgx.Connect(ctx, url+"?default_query_exec_mode="+driver)
	must(t, err)
	t.Cleanup(func() { conn.Close(ctx) })
	native, err := conn.Begin(ctx)
	must(t, err)
	return outbox.Pgx(native).InSchema(schema),
		func() { must(t, native.Commit(ctx)) }, func() { must(t, native.Rollback(ctx)) }
}

// test_go_client.py checks the rows.
func TestEnqueueWritesOnlyWithTheCommit(t *testing.T) {
	ctx := t.Context()
	tx, _, rollback := begin(t)
	must(t, outbox.EnqueueJob(ctx, tx, outbox.JobSpec{Queue: "mail", Type: "rolled back"}))
	rollback()

	tx, commit, _ := begin(t)
	must(t, outbox.Enqueue(ctx, tx, outbox.Event{
		AggregateType: "Order", AggregateID: "007 é'", Type: "Paid", Queue: "orders", Destination: "topic",
		ContentType: "application/x+json", Payload: map[string]string{"note": "é📦"},
		ID: uuid.MustParse("0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90"), Headers: map[string]string{"tenant": "é"},
		Delay: time.Hour, Priority: -3, MaxRetries: new(0),
	}))
	for _, payload := range []any{json.RawMessage(`{"a":  1e2}`), "123", []byte{0, 255}, []byte(nil), nil} {
		must(t, outbox.Enqueue(ctx, tx, outbox.Event{AggregateType: "Order", AggregateID: "1", Payload: payload}))
	}
	for range 2 {
		must(t, outbox.EnqueueJob(ctx, tx, outbox.JobSpec{Queue: "keyed", Type: "a", IdempotencyKey: "é:1"}))
		must(t, outbox.EnqueueJob(ctx, tx, outbox.JobSpec{Queue: "mail", Type: "reindex", UniqueKey: "7"}))
	}
	commit()
}

func TestInvalidInputIsRejectedAndLeavesTheTransactionUsable(t *testing.T) {
	ctx := t.Context()
	tx, _, rollback := begin(t)
	defer rollback()
	enqueue := func(job outbox.JobSpec) error {
		job.Queue, job.Type = "mail", "a"
		return outbox.EnqueueJob(ctx, tx, job)
	}
	once := func(consumer, id string) error {
		_, err := outbox.Once(ctx, tx, consumer, id)
		return err
	}
	for want, err := range map[string]error{
		"set AggregateType":    outbox.Enqueue(ctx, tx, outbox.Event{AggregateType: "Order"}),
		"must be UTF-8":        outbox.Enqueue(ctx, tx, outbox.Event{AggregateType: "Order", AggregateID: "\xff"}),
		"set Queue and Type":   outbox.EnqueueJob(ctx, tx, outbox.JobSpec{Type: "a"}),
		"UniqueKey has 1026":   enqueue(outbox.JobSpec{UniqueKey: strings.Repeat("é", 512)}),
		"cannot have":          enqueue(outbox.JobSpec{UniqueKey: "1", Priority: 1}),
		"only one of":          enqueue(outbox.JobSpec{ID: uuid.New(), IdempotencyKey: "1"}),
		"start with outbox-":   enqueue(outbox.JobSpec{Headers: map[string]string{"Outbox-Id": ""}}),
		"the header a must":    enqueue(outbox.JobSpec{Headers: map[string]string{"a": "\n"}}),
		"3650 days":            enqueue(outbox.JobSpec{Delay: 3651 * 24 * time.Hour}),
		"must not be negative": enqueue(outbox.JobSpec{MaxRetries: new(-1)}),
		"not valid JSON":       enqueue(outbox.JobSpec{Payload: json.RawMessage("{")}),
		"cannot encode":        enqueue(outbox.JobSpec{Payload: t.Name}),
		"Payload has 16777217": enqueue(outbox.JobSpec{Payload: make([]byte, 16<<20+1)}),
		"needs a name":         once("a/b", "1"),
		"its id is empty":      once("billing", ""),
		"has 1032 bytes":       once("billing", strings.Repeat("1", 1024)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want %q", err, want)
		}
	}
	must(t, enqueue(outbox.JobSpec{}))
}

func TestOnceAcceptsAnEventOncePerConsumer(t *testing.T) {
	check := func(tx outbox.Tx, consumer, id string, want bool) {
		t.Helper()
		isNew, err := outbox.Once(t.Context(), tx, consumer, id)
		must(t, err)
		if isNew != want {
			t.Errorf("Once(%q, %q) = %v, want %v", consumer, id, isNew, want)
		}
	}
	tx, _, rollback := begin(t)
	check(tx, "billing", "1", true)
	rollback()

	tx, commit, _ := begin(t)
	check(tx, "billing", "1", true)
	check(tx, "billing", "1", false)
	commit()

	tx, commit, _ = begin(t)
	check(tx, "billing", "1", false)
	check(tx, "audit", "1", true)
	check(tx, "billing", "unnamed", false) // test_go_client.py has stored this id without a name.
	commit()
}
