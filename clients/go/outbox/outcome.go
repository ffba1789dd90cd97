package outbox

import (
	"errors"
	"fmt"
	"time"
)

// report is a request about one job. The action is the last part of its route.
type report struct {
	action       string
	Token        string   `json:"token"`
	Error        *string  `json:"error,omitempty"`
	Permanent    bool     `json:"permanent,omitempty"`
	DelaySeconds *float64 `json:"delay_seconds,omitempty"`
	Reason       string   `json:"reason,omitempty"`
	ResetLost    bool     `json:"reset_lost_count,omitempty"`
}

var (
	heartbeat = report{action: "heartbeat"}
	ack       = report{action: "ack"}
	requeue   = snooze(0, "")
	// The relay recognizes this text, and records the interrupted run.
	errShutdown = errors.New("the worker shut down before the job finished")
	// If the ack was committed, this nack has no effect.
	ackedInTx = nack("the handler returned, but its ack was not committed; commit after acking the job")
)

func nack(message string) report { return report{action: "nack", Error: &message} }

func snooze(delay time.Duration, reason string) report {
	return report{action: "snooze", DelaySeconds: new(delay.Seconds()), Reason: reason}
}

// shorten drops text that the relay would not store, and that could exceed its limit for a request.
func shorten(value any) string { return fmt.Sprintf("%.1000v", value) }

type timeoutError struct{ timeout time.Duration }

func (e timeoutError) Error() string { return fmt.Sprintf("timed out after %v", e.timeout) }

// outcomeOf returns the report for a handler's result. It calls the methods of err, which can panic.
func outcomeOf(err error) report {
	if err == nil {
		return ack
	}
	if request, ok := errors.AsType[snoozeError](err); ok {
		outcome := snooze(request.delay, shorten(request.reason))
		outcome.ResetLost = true // This run shows that the job does not crash its worker.
		return outcome
	}
	outcome := nack(shorten(err))
	_, outcome.Permanent = errors.AsType[permanentError](err)
	return outcome
}

// finalOutcome also considers the reason why the handler was told to stop, if it was.
func finalOutcome(job *Job, outcome report, stopCause error) report {
	_, hasTimedOut := stopCause.(timeoutError)
	switch {
	case hasTimedOut:
		return nack(stopCause.Error())
	case outcome == ack && job.hasTriedAck.Load():
		return ackedInTx
	case outcome == ack || stopCause == nil:
		return outcome
	case stopCause == errShutdown:
		return snooze(0, errShutdown.Error())
	}
	return requeue // The error is probably a result of the stop, so it does not use up an attempt.
}
