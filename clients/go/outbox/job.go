package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"
)

// A Handler runs a job. An error or a panic fails the attempt, and the job is retried after a backoff.
// See also [Permanent] and [Snooze]. A job can run more than once, so make it safe to repeat.
//
// The context ends at the worker's Timeout, at the end of a shutdown's Grace, and when the job loses
// its lease. Return an error then, because nil means that the work is done.
type Handler func(ctx context.Context, job *Job) error

// Job is one run of a job. A test can pass a literal to a [Handler].
type Job struct {
	ID            string            `json:"id"`
	Queue         string            `json:"queue"`
	Type          string            `json:"event_type"`
	AggregateType string            `json:"aggregate_type"`
	AggregateID   string            `json:"aggregate_id"`
	Headers       map[string]string `json:"headers"`
	CreatedAt     time.Time         `json:"created_at"`
	Attempt       int               `json:"attempt"` // The first attempt is 1.
	MaxAttempts   int               `json:"max_attempts"`
	LostCount     int               `json:"lost_count"` // How often the job's lease has expired.

	// Payload is the stored JSON, or "null" if the job has no payload. A payload that is not JSON is
	// in BinaryPayload instead.
	Payload       json.RawMessage `json:"payload"`
	BinaryPayload []byte          `json:"payload_base64"`

	token string
	// While this is set, a lost lease does not stop the handler, because a committed ack ends the lease.
	isAcked atomic.Bool
	// Only the database knows whether such an ack was committed.
	hasTriedAck atomic.Bool
}

// Ack completes the job in tx, so that the transaction's writes take effect exactly once. It is
// optional, and tx must be in the database that the relay uses as its store.
//
// Call Ack last, and commit before the handler returns. If the job has lost its lease, the error
// contains "outbox_lease_lost", and you must roll back. For a Job literal, Ack does nothing.
func (job *Job) Ack(ctx context.Context, tx Tx) error {
	if job.token == "" {
		return nil
	}
	query := "SELECT {schema}outbox_ack($1)"
	if tx.isSQLite {
		query = "INSERT INTO {schema}outbox_ack (token) VALUES ($1)"
	}
	job.hasTriedAck.Store(true)
	if _, err := tx.exec(ctx, query, job.token); err != nil {
		return fmt.Errorf("outbox: cannot ack the job: %w", err)
	}
	job.isAcked.Store(true)
	return nil
}

// Permanent wraps a handler's error so that the job becomes a dead letter without further attempts.
// It returns nil if err is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Snooze returns an error with which a handler postpones its job by up to a year, without using up an
// attempt. The command "outbox show" displays the reason.
func Snooze(delay time.Duration, reason string) error {
	return snoozeError{min(max(delay, 0), 365*24*time.Hour), reason}
}

type snoozeError struct {
	delay  time.Duration
	reason string
}

func (e snoozeError) Error() string { return fmt.Sprintf("snoozed for %v: %s", e.delay, e.reason) }
