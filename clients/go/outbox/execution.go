package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

const (
	// How long a handler may take to stop before its job is reported anyway. Heartbeats continue until
	// then, so that the next job with its ordering key does not start early.
	stopTimeout = 10 * time.Second

	busyRetryInterval = 200 * time.Millisecond
	// A job whose lease has expired this often may be what crashes its workers.
	suspectLostCount = 2
)

// suspectPermit lets this process run one suspected poison job at a time.
var suspectPermit sync.Mutex

// start gives each job of a claim a goroutine, which frees the job's slot in the end.
func (r *runner) start(jobs []*claimedJob) {
	// Surplus suspects are snoozed before any job starts, because a poison job may crash the process.
	var snoozes sync.WaitGroup
	snoozes.Add(1)
	defer snoozes.Done()
	for _, job := range jobs {
		log := r.Logger.With("id", job.ID, "type", job.Type, "attempt", job.Attempt)
		isSuspect := job.LostCount >= suspectLostCount
		r.unrecorded.Add(1)
		if isSuspect && !suspectPermit.TryLock() {
			snoozes.Go(func() {
				r.record(job, snooze(oneToTwoSeconds(), ""), log)
				<-r.slots
			})
			continue
		}
		go func() {
			var handler sync.WaitGroup
			r.process(job, &snoozes, &handler, log)
			r.waitForAbandoned(&handler)
			if isSuspect {
				suspectPermit.Unlock()
			}
			<-r.slots
		}()
	}
}

// process keeps the job's lease until its outcome is recorded.
func (r *runner) process(job *claimedJob, snoozes, handler *sync.WaitGroup, log *slog.Logger) {
	ctx, stopJob := context.WithCancelCause(r.handlers)
	defer stopJob(nil)
	heartbeats, stopHeartbeats := context.WithCancel(r.requests)
	defer stopHeartbeats()
	hasLease := make(chan struct{})
	go r.keepLease(heartbeats, job, sync.OnceFunc(func() { close(hasLease) }), stopJob)

	snoozes.Wait()
	select {
	case <-hasLease:
	case <-ctx.Done():
	case <-r.claims.Done():
	}
	outcome := requeue
	if ctx.Err() == nil && r.claims.Err() == nil {
		outcome = r.execute(ctx, &job.Job, handler, log)
	}
	r.record(job, outcome, log)
}

// execute runs the job's handler in the group. If the handler does not stop, it is left running.
func (r *runner) execute(ctx context.Context, job *Job, group *sync.WaitGroup, log *slog.Logger) report {
	if r.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, r.Timeout, timeoutError{r.Timeout})
		defer cancel()
	}
	result := make(chan report, 1)
	group.Go(func() {
		outcome := nack("the handler called runtime.Goexit")
		defer func() {
			if value := recover(); value != nil {
				// The relay stores the text after a form feed only in the job's history.
				outcome = nack(fmt.Sprintf("panic: %s\f%.8000s", shorten(value), debug.Stack()))
			}
			result <- outcome
		}()
		if handler := r.Handlers[job.Type]; handler != nil {
			outcome = outcomeOf(handler(ctx, job))
		} else {
			// Another version of the worker may have the handler, so this is not permanent.
			outcome = nack(fmt.Sprintf("no handler for job type %q; add one to Worker.Handlers", job.Type))
		}
	})

	outcome := requeue
	select {
	case outcome = <-result:
	case <-ctx.Done():
		log.Warn("stopping a job", "cause", context.Cause(ctx))
		select {
		case outcome = <-result:
		case <-time.After(stopTimeout):
			log.Warn("cannot stop a job; make its handler return when its context ends")
		}
	}
	return finalOutcome(job, outcome, context.Cause(ctx))
}

// record repeats the report until the relay has taken it. The relay never applies an outcome twice.
func (r *runner) record(job *claimedJob, outcome report, log *slog.Logger) {
	defer r.unrecorded.Done()
	for hasWarned := false; ; {
		status, err := r.api.send(r.requests, &job.Job, outcome, requestTimeout)
		delay := busyRetryInterval
		switch {
		case r.failIfRejected(err):
			return
		case err != nil:
			if !hasWarned {
				log.Warn("cannot record a job's outcome; retrying", "cause", err)
			}
			hasWarned, delay = true, oneToTwoSeconds()
		case status != "busy":
			logOutcome(log, &job.Job, outcome, status)
			return
		}
		if !sleep(r.requests, delay) {
			r.fail(errors.New("cannot record all job outcomes before stopping, because the relay is " +
				"unavailable or the jobs are locked; those jobs will run again when their leases expire"))
			return
		}
	}
}

func logOutcome(log *slog.Logger, job *Job, outcome report, status string) {
	switch {
	case status == "ok" && outcome == ack, status == "lost" && outcome == ackedInTx:
		log.Info("job done")
	case status == "ok" && outcome.action == "snooze":
		log.Info("job postponed", "seconds", *outcome.DelaySeconds, "reason", outcome.Reason)
	case outcome.action != "nack":
		log.Warn("job had already lost its lease", "outcome", outcome.action, "status", status)
	case outcome.Permanent || job.Attempt >= job.MaxAttempts:
		log.Error("job failed for the last time", "cause", *outcome.Error, "status", status)
	default:
		log.Warn("job failed", "cause", *outcome.Error, "status", status)
	}
}

// waitForAbandoned keeps the slot of a handler that has ignored its context, because a goroutine
// cannot be killed. If such handlers use every slot, only a restart helps.
func (r *runner) waitForAbandoned(handler *sync.WaitGroup) {
	timer := time.AfterFunc(stopTimeout, func() {
		if int(r.hungHandlers.Add(1)) == r.Concurrency {
			r.fail(errors.New("cannot run more jobs, because handlers that ignore their context use all " +
				"slots; restart the process, and make the handlers return when their context ends"))
		}
	})
	handler.Wait()
	if !timer.Stop() {
		r.hungHandlers.Add(-1)
	}
}
