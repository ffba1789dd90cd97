package com.example.shop.outbox;

import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Gatherers;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Renews the leases of all jobs until their outcomes are recorded. */
record Heartbeats(RelayApi api, Slots slots, Consumer<WorkerException> onFailure) {
  private static final Logger log = LoggerFactory.getLogger(Heartbeats.class);

  void run() throws InterruptedException {
    try (api) {
      while (true) {
        slots.awaitJobs();
        Thread.sleep(Slots.SCAN_INTERVAL);
        slots.runs().stream()
            .filter(run -> !run.isRecorded && run.heartbeatAt.hasPassed())
            .gather(Gatherers.windowFixed(RelayApi.MAX_ITEMS))
            .forEach(this::renew);
      }
    }
  }

  private void renew(List<Run> runs) {
    Deadline sentAt = Deadline.now();
    Map<String, RelayApi.Status> statuses = send(runs);
    runs.forEach(run -> apply(run, statuses.get(run.token()), sentAt));
    slots.update();
  }

  private Map<String, RelayApi.Status> send(List<Run> runs) {
    // Half of the shortest remaining lease leaves time to try again on a new connection.
    long timeout =
        Math.clamp(
            Collections.min(runs.stream().map(run -> run.leaseEndsAt.remaining()).toList())
                .dividedBy(2)
                .toMillis(),
            RelayApi.RETRY_INTERVAL.toMillis(),
            RelayApi.REQUEST_TIMEOUT.toMillis());
    var items = runs.stream().map(run -> Map.<String, Object>of("token", run.token())).toList();
    try {
      return api.report("heartbeat", items, Duration.ofMillis(timeout));
    } catch (IOException e) {
      log.debug("cannot send heartbeats; retrying: cause={}", e.getMessage());
    } catch (WorkerException e) {
      onFailure.accept(e);
    }
    return Map.of();
  }

  /** The status is null if the request has failed. */
  private static void apply(Run run, RelayApi.Status status, Deadline sentAt) {
    Duration interval = run.lease.dividedBy(3);
    run.heartbeatAt = sentAt.plus(Collections.min(List.of(interval, RelayApi.RETRY_INTERVAL)));
    switch (status) {
      case OK -> {
        run.leaseEndsAt = sentAt.plus(run.lease);
        run.heartbeatAt = sentAt.plus(interval);
        run.mayStart = true;
      }
      case BUSY -> run.leaseEndsAt = sentAt.plus(run.lease);
      case CANCELLED -> stop(run, "an operator cancelled, changed or deleted the job");
      case LOST -> stop(run, "the lease expired, or the job was acked with SQL");
      case null -> {
        if (run.leaseEndsAt.hasPassed()) {
          stop(run, "no heartbeat was recorded for the length of the lease");
        }
      }
    }
  }

  private static void stop(Run run, String cause) {
    // The handler's own ack has ended the lease, and it may have more to do after its commit.
    if (!run.job.isAcked) {
      run.cancel(cause, Outcome.REQUEUE);
    }
  }
}
