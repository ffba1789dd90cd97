// The scenario worker has the handlers of clients/tests/worker.py. A handler that prints "started"
// returns when the test creates a file that is named after the job's id.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"outbox.invalid/clients/go/outbox"
	"outbox.invalid/clients/go/tests"
)

var settings struct {
	URL, Queue string
	Database   struct{ URL, Schema string }
	Options    struct {
		Token, Name    string
		Concurrency    int
		Lease, Timeout float64
		Grace          *float64
	}
}

var handlers = map[string]outbox.Handler{
	"show":      show,
	"succeed":   returning(nil),
	"fail":      returning(errors.New("Error: broken \x00 \xed\xa0\x80 " + strings.Repeat("é", 2_000_000))),
	"permanent": returning(outbox.Permanent(errors.New("no such user"))),
	"snooze":    returning(outbox.Snooze(time.Hour, "the mail server is down")),
	// The test expects a stack trace, which only a panic has.
	"fail_with_cause": func(context.Context, *outbox.Job) error {
		panic(fmt.Errorf("cannot send the mail: %w", errors.New("connection refused")))
	},
	"wait":                wait,
	"block":               wait,
	"poll":                poll,
	"work":                work,
	"hang":                work,
	"ignore_cancellation": work,
	"copy":                copyJob,
	"copy_without_commit": copyJob,
	"copy_and_wait":       sequence(copyJob, wait),
	"work_and_copy":       sequence(work, copyJob),
}

func main() {
	if err := json.Unmarshal([]byte(os.Args[1]), &settings); err != nil {
		log.Fatal(err)
	}
	options := settings.Options
	worker := outbox.Worker{
		URL: settings.URL, Token: options.Token, Queue: settings.Queue, Handlers: handlers, Name: options.Name,
		Concurrency: options.Concurrency, Lease: seconds(options.Lease), Timeout: seconds(options.Timeout),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if options.Grace != nil {
		worker.Grace = max(seconds(*options.Grace), time.Nanosecond) // Zero selects the default.
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := worker.Run(ctx); err != nil {
		log.Fatal("WorkerError: ", err)
	}
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func returning(err error) outbox.Handler {
	return func(context.Context, *outbox.Job) error { return err }
}

func sequence(first, second outbox.Handler) outbox.Handler {
	return func(ctx context.Context, job *outbox.Job) error {
		if err := first(ctx, job); err != nil {
			return err
		}
		return second(ctx, job)
	}
}

func show(_ context.Context, job *outbox.Job) error {
	fmt.Println(job.Queue, job.Type, job.AggregateType, job.AggregateID, job.Headers["tenant"],
		job.Attempt, job.MaxAttempts, job.LostCount)
	fmt.Printf("created %.3f\n", float64(job.CreatedAt.UnixMilli())/1000)
	return nil
}

// wait fails when it is cancelled.
func wait(ctx context.Context, job *outbox.Job) error {
	fmt.Println("started", job.ID)
	for {
		if _, err := os.Stat(job.ID); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			fmt.Println("cancelled", job.ID)
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// poll returns normally after a timeout. After another cancellation, a Go handler must return an error
// to show that it has not finished.
func poll(ctx context.Context, job *outbox.Job) error {
	if err := wait(ctx, job); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// work never looks at its cancellation.
func work(ctx context.Context, job *outbox.Job) error {
	return wait(context.WithoutCancel(ctx), job)
}

func copyJob(ctx context.Context, job *outbox.Job) error {
	db, wrap, err := tests.Open(settings.Database.URL, settings.Database.Schema)
	if err != nil {
		return err
	}
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	spec := outbox.JobSpec{Queue: "copies", Type: "copy"}
	if job.BinaryPayload != nil {
		spec.Payload = job.BinaryPayload
	} else if string(job.Payload) != "null" {
		spec.Payload = job.Payload
	}
	if err := outbox.EnqueueJob(ctx, wrap(tx), spec); err != nil {
		return err
	}
	if err := job.Ack(ctx, wrap(tx)); err != nil {
		fmt.Println("ack failed:", err)
		return err
	}
	if job.Type == "copy_without_commit" {
		return nil
	}
	return tx.Commit()
}
