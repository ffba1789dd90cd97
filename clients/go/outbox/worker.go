package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Worker runs the jobs of one queue, which it gets from a relay's worker API. The first four fields
// are required.
type Worker struct {
	URL      string             // The address of the worker API, such as "http://127.0.0.1:9466".
	Token    string             // A line of the relay's workers.token_file.
	Queue    string             // It needs "workers = true" in the relay's configuration.
	Handlers map[string]Handler // By job type. A job of another type fails its attempt.

	Concurrency int           // How many jobs run at once. The default is 1.
	Timeout     time.Duration // An attempt that takes longer fails. The default is no timeout.
	Grace       time.Duration // How long a shutdown lets running jobs finish. The default is 10 seconds.
	Lease       time.Duration // How long a crashed worker keeps a job. The default is the queue's lease.
	Name        string        // The name that operators see. The default is the host and process id.
	Logger      *slog.Logger  // The default is slog.Default().
}

// runner is the state of one call of [Worker.Run].
type runner struct {
	Worker
	api *api
	// A shutdown ends these contexts in this order.
	claims, handlers, requests context.Context
	stopClaims                 context.CancelFunc

	slots        chan struct{}  // Has an element for each slot in use.
	unrecorded   sync.WaitGroup // The claimed jobs whose outcomes the relay does not have yet.
	hungHandlers atomic.Int32
	firstError   atomic.Pointer[error]
}

// Run runs jobs until ctx ends, and keeps trying while the relay is unavailable. It then lets the
// running jobs finish for the time of Grace, and returns the others to the queue. Stopping them and
// recording their outcomes takes at most 20 more seconds.
//
// Run returns nil after a clean shutdown. It returns an error if the relay rejects the worker, if an
// outcome cannot be recorded, or if hung handlers use every slot. Let your process exit then.
func (w Worker) Run(ctx context.Context) error {
	if w.Queue == "" || len(w.Handlers) == 0 || min(w.Timeout, w.Grace) < 0 || w.Concurrency < 0 {
		return errors.New("outbox: cannot start the worker: set Queue and Handlers, and no negative value")
	}
	host, _ := os.Hostname() // The name is only a label.
	w.Name = cmp.Or(w.Name, fmt.Sprintf("%.100s:%d", host, os.Getpid()))
	w.Concurrency, w.Grace = cmp.Or(w.Concurrency, 1), cmp.Or(w.Grace, 10*time.Second)
	w.Logger = cmp.Or(w.Logger, slog.Default()).With("queue", w.Queue)
	client, err := newAPI(w.URL, w.Token, w.Concurrency+1)
	if err != nil {
		return fmt.Errorf("outbox: cannot start the worker: %w", err)
	}
	defer client.transport.CloseIdleConnections()

	claims, stopClaims := context.WithCancel(ctx)
	defer stopClaims()
	requests, stopRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer stopRequests()
	handlers, stopHandlers := context.WithCancelCause(requests)
	defer stopHandlers(nil)
	go func() {
		<-claims.Done()
		sleep(requests, w.Grace)
		stopHandlers(errShutdown)
		sleep(requests, stopTimeout+requestTimeout)
		stopRequests()
	}()

	r := &runner{
		Worker: w, api: client, slots: make(chan struct{}, w.Concurrency),
		claims: claims, handlers: handlers, requests: requests, stopClaims: stopClaims,
	}
	r.Logger.Info("worker started", "name", w.Name)
	r.claimUntilStopped()
	r.Logger.Info("worker stopping", "jobs", len(r.slots))
	r.unrecorded.Wait()
	if err := r.firstError.Load(); err != nil {
		return fmt.Errorf("outbox: the worker failed: %w", *err)
	}
	return nil
}

// claimUntilStopped claims only for free slots, because each lease begins with the claim.
func (r *runner) claimUntilStopped() {
	for isFailing := false; r.waitForSlot(); {
		jobs, err := r.claim(min(r.Concurrency-len(r.slots), maxJobsPerClaim))
		for range jobs {
			r.slots <- struct{}{}
		}
		r.start(jobs)
		switch {
		case r.failIfRejected(err) || r.claims.Err() != nil:
			return
		case err != nil:
			if !isFailing {
				r.Logger.Warn("cannot claim jobs; retrying", "cause", err)
			}
			sleep(r.claims, oneToTwoSeconds())
		case isFailing:
			r.Logger.Info("claiming jobs again")
		}
		isFailing = err != nil
	}
}

// waitForSlot returns false if the worker is stopping. Only its caller takes slots, so one stays free.
func (r *runner) waitForSlot() bool {
	select {
	case r.slots <- struct{}{}:
		<-r.slots
	case <-r.claims.Done():
	}
	return r.claims.Err() == nil
}

// fail starts a shutdown, after which Run returns the first error.
func (r *runner) fail(err error) {
	r.firstError.CompareAndSwap(nil, &err)
	r.stopClaims()
}

func (r *runner) failIfRejected(err error) bool {
	_, isRejected := errors.AsType[rejectedError](err)
	if isRejected {
		r.fail(err)
	}
	return isRejected
}

// oneToTwoSeconds spreads the retries of many workers. The relay's Retry-After is one second.
func oneToTwoSeconds() time.Duration { return time.Second + rand.N(time.Second) }
