package outbox

import (
	"context"
	"errors"
	"time"
)

const heartbeatRetryInterval = time.Second

var (
	errCancelled   = errors.New("an operator cancelled, changed or deleted the job")
	errLeaseLost   = errors.New("the lease expired, or the job was acked with SQL")
	errNoHeartbeat = errors.New("no heartbeat was recorded for the length of the lease")
)

// keepLease sends heartbeats until ctx ends. It calls onHeld whenever the job is known to have its
// lease, and stopJob whenever the job must not continue.
func (r *runner) keepLease(ctx context.Context, job *claimedJob, onHeld func(), stopJob func(cause error)) {
	interval := job.lease / 3
	dueAt, expiresAt := job.leasedAt.Add(interval), job.leasedAt.Add(job.lease)
	// Otherwise another worker may have taken the job, and only a heartbeat can tell.
	if time.Now().Before(expiresAt) {
		onHeld()
	}
	for sleep(ctx, time.Until(dueAt)) {
		sentAt := time.Now()
		// Half of the remaining time leaves room for another try on a new connection.
		timeout := min(max(time.Until(expiresAt)/2, heartbeatRetryInterval), requestTimeout)
		status, err := r.api.send(ctx, &job.Job, heartbeat, timeout)
		r.failIfRejected(err)
		dueAt = sentAt.Add(min(interval, heartbeatRetryInterval))
		switch {
		case status == "ok":
			dueAt, expiresAt = sentAt.Add(interval), sentAt.Add(job.lease)
			onHeld()
		case status == "busy": // The lock also keeps the job from being given to another worker.
			expiresAt = sentAt.Add(job.lease)
		case job.isAcked.Load():
		case status == "cancelled":
			stopJob(errCancelled)
		case err == nil:
			stopJob(errLeaseLost)
		case time.Now().After(expiresAt):
			stopJob(errNoHeartbeat)
		}
	}
}

// sleep returns false if ctx has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err() == nil
}
