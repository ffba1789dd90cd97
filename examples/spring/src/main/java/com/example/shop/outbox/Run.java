package com.example.shop.outbox;

import java.time.Duration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The state of a claimed job, which the threads of the worker share. */
final class Run {
  private static final Logger log = LoggerFactory.getLogger(Run.class);

  /** A job that has been lost this often may be what crashes its workers. */
  private static final int SUSPECT_LOST_COUNT = 2;

  final Job job;
  final Duration lease;
  volatile Deadline leaseEndsAt;
  volatile Deadline heartbeatAt;
  volatile Deadline timeoutAt = Deadline.never();
  volatile Deadline cancelledAt = Deadline.never();
  volatile Deadline reportAt = Deadline.now();
  volatile boolean mayStart;
  volatile boolean isRecorded;
  boolean hasFailedReport;

  private final Runnable onOutcome;
  private volatile Outcome outcome;
  private volatile Thread thread;
  private Outcome replacement;

  Run(Job job, Deadline requestedAt, Runnable onOutcome) {
    this.job = job;
    this.onOutcome = onOutcome;
    lease = seconds(job.fields.leaseSeconds());
    // The response may be old, for example if this process was suspended.
    Deadline reported = requestedAt.plus(seconds(job.fields.leaseOffsetSeconds()));
    Deadline leasedAt = reported.hasPassed() ? reported : Deadline.now();
    leaseEndsAt = leasedAt.plus(lease);
    heartbeatAt = leasedAt.plus(lease.dividedBy(3));
    // If the lease has ended, another worker may have the job. Only a heartbeat can tell.
    mayStart = !leaseEndsAt.hasPassed();
  }

  String token() {
    return job.fields.token();
  }

  /** Returns null until the outcome is final. */
  Outcome outcome() {
    return outcome;
  }

  boolean isSuspect() {
    return job.lostCount() >= SUSPECT_LOST_COUNT;
  }

  boolean isRunning() {
    return thread != null;
  }

  synchronized boolean isStoppedEarly() {
    return replacement != null || job.hasSeenCancellation;
  }

  /** Binds the run to the current thread. Returns false if the handler must not start. */
  synchronized boolean begin(Duration timeout) {
    if (outcome != null) {
      return false;
    }
    thread = Thread.currentThread();
    timeoutAt = timeout == null ? Deadline.never() : Deadline.after(timeout);
    return true;
  }

  /** Takes the handler's result, which counts unless the handler may have stopped early. */
  synchronized void end(Outcome result) {
    thread = null;
    if (replacement != null) {
      settle(replacement);
    } else {
      settle(job.hasSeenCancellation ? Outcome.INTERRUPTED : result);
    }
  }

  /** Gives up a job whose handler has not started. Returns false if it is too late for that. */
  synchronized boolean decline(Outcome result) {
    return !isRunning() && settle(result);
  }

  /** Begins a shutdown without an interrupt, so that a handler can still finish its job. */
  synchronized void requestStop() {
    if (!decline(Outcome.REQUEUE)) {
      markCancelled();
    }
  }

  /**
   * Interrupts the handler, and reports {@code result} whatever the handler does. Code often
   * catches an interrupt and returns, so a normal return no longer shows that the work is done.
   */
  void cancel(String cause, Outcome result) {
    synchronized (this) {
      if (outcome != null || replacement != null) {
        return;
      }
      if (!decline(Outcome.REQUEUE)) {
        replacement = result;
        markCancelled();
        thread.interrupt();
      }
    }
    warn("stopping a job", cause);
  }

  /** Reports a cancelled job although its handler is still running. */
  synchronized boolean abandon() {
    return replacement != null && settle(replacement);
  }

  void warn(String message, Object cause) {
    log.warn("{}: id={} type={} cause={}", message, job.id(), job.type(), cause);
  }

  private void markCancelled() {
    if (!job.isCancelled) {
      cancelledAt = Deadline.now();
      job.isCancelled = true;
    }
  }

  private boolean settle(Outcome result) {
    if (outcome != null) {
      return false;
    }
    outcome = result;
    onOutcome.run();
    return true;
  }

  private static Duration seconds(double seconds) {
    return Duration.ofNanos(Math.round(seconds * 1e9));
  }
}
