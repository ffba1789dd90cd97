package com.example.shop.outbox;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.List;

/** Acts on jobs that time out or do not stop. No request can delay it. */
record Watchdog(WorkerSettings settings, Slots slots, String queue) {
  /**
   * How long a cancelled handler may take before its job is reported anyway. Heartbeats continue
   * until then, so that the next job with its key does not start early.
   */
  static final Duration STOP_TIMEOUT = Duration.ofSeconds(10);

  /** How long after the grace period of a shutdown a handler is interrupted. */
  private static final Duration INTERRUPT_DELAY = Duration.ofSeconds(5);

  /** A handler that still runs this long after its cancellation is not expected to return. */
  private static final Duration HUNG_TIMEOUT = Duration.ofSeconds(20);

  void run() throws InterruptedException {
    while (true) {
      slots.awaitJobs();
      Thread.sleep(Slots.SCAN_INTERVAL);
      List<Run> runs = slots.runs();
      runs.forEach(this::check);
      slots.update();
      long hung =
          runs.stream().filter(run -> run.isRunning() && isOverdue(run, HUNG_TIMEOUT)).count();
      if (hung >= settings.concurrency()) {
        throw new WorkerException(
            "cannot run more jobs, because handlers that ignore interrupts use all slots of the "
                + "queue " + queue + "; restart, and make them check job.isCancelled()");
      }
    }
  }

  private void check(Run run) {
    if (!run.isRunning()) {
      return;
    }
    if (run.timeoutAt.hasPassed()) {
      BigDecimal seconds = BigDecimal.valueOf(settings.timeout().toMillis(), 3);
      String cause = "timed out after " + seconds.stripTrailingZeros().toPlainString() + "s";
      run.cancel(cause, Outcome.failure(cause));
    }
    if (isOverdue(run, INTERRUPT_DELAY)) {
      run.cancel("the grace period of the shutdown has ended", Outcome.INTERRUPTED);
    }
    if (isOverdue(run, STOP_TIMEOUT) && run.abandon()) {
      run.warn("cannot stop a job", "its handler ignores interrupts; check job.isCancelled()");
    }
  }

  private static boolean isOverdue(Run run, Duration sinceCancellation) {
    return run.cancelledAt.plus(sinceCancellation).hasPassed();
  }
}
