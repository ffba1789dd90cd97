package com.example.shop.outbox;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Gatherers;

/** Records outcomes in batches, and retries while the relay is unavailable or a job is locked. */
final class Reporter {
  private static final Duration BUSY_RETRY_INTERVAL = Duration.ofMillis(200);

  private final Semaphore newOutcomes = new Semaphore(0);
  private final RelayApi api;
  private final Slots slots;
  private final Consumer<WorkerException> onFailure;

  Reporter(RelayApi api, Slots slots, Consumer<WorkerException> onFailure) {
    this.api = api;
    this.slots = slots;
    this.onFailure = onFailure;
  }

  void wake() {
    newOutcomes.release();
  }

  void run() throws InterruptedException {
    try (api) {
      while (true) {
        slots.awaitJobs();
        newOutcomes.tryAcquire(Slots.SCAN_INTERVAL.toNanos(), TimeUnit.NANOSECONDS);
        newOutcomes.drainPermits();
        for (Outcome.Action action : Outcome.Action.values()) {
          slots.runs().stream()
              .filter(run -> run.outcome() != null && run.outcome().action() == action)
              .filter(run -> !run.isRecorded && run.reportAt.hasPassed())
              .gather(Gatherers.windowFixed(action.maxItems))
              .forEach(batch -> report(action, batch));
        }
      }
    }
  }

  private void report(Outcome.Action action, List<Run> batch) {
    var items = batch.stream().map(run -> run.outcome().with("token", run.token()).fields());
    try {
      var statuses = api.report(action.route, items.toList(), RelayApi.REQUEST_TIMEOUT);
      batch.forEach(run -> apply(run, statuses.getOrDefault(run.token(), RelayApi.Status.BUSY)));
    } catch (IOException e) {
      for (Run run : batch) {
        run.reportAt = Deadline.after(RelayApi.RETRY_INTERVAL);
        if (!run.hasFailedReport) {
          run.warn("cannot record a job's outcome; retrying", e.getMessage());
        }
        run.hasFailedReport = true;
      }
    } catch (WorkerException e) {
      onFailure.accept(e);
      batch.forEach(run -> run.isRecorded = true);
    }
    slots.update();
  }

  private static void apply(Run run, RelayApi.Status status) {
    if (status == RelayApi.Status.BUSY) {
      run.reportAt = Deadline.after(BUSY_RETRY_INTERVAL);
      return;
    }
    if (status == RelayApi.Status.OK && run.outcome() == Outcome.ACKED_IN_SQL) {
      run.warn("job failed", run.outcome().fields().get("error"));
    } else if (status != RelayApi.Status.OK && run.outcome() == Outcome.DONE) {
      run.warn("job finished after losing its lease; its outcome was not recorded", status);
    }
    run.isRecorded = true;
  }
}
