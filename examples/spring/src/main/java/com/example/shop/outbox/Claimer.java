package com.example.shop.outbox;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BiFunction;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Claims jobs for the free slots, and decides which of them start. */
final class Claimer {
  private static final Logger log = LoggerFactory.getLogger(Claimer.class);

  private final int concurrency;
  private final RelayApi api;
  private final Slots slots;
  private final Handlers handlers;
  private final BiFunction<Job.Fields, Deadline, Run> createRun;
  private volatile boolean isStopping;

  Claimer(
      int concurrency,
      RelayApi api,
      Slots slots,
      Handlers handlers,
      BiFunction<Job.Fields, Deadline, Run> createRun) {
    this.concurrency = concurrency;
    this.api = api;
    this.slots = slots;
    this.handlers = handlers;
    this.createRun = createRun;
  }

  void run() throws InterruptedException {
    boolean isFailing = false;
    try (api) {
      while (awaitFreeSlot()) {
        try {
          start(claim());
          if (isFailing) {
            log.info("claiming jobs again: queue={}", handlers.queue);
          }
          isFailing = false;
        } catch (IOException e) {
          if (!isFailing && !isStopping) {
            log.warn(
                "cannot claim jobs; retrying: queue={} cause={}", handlers.queue, e.getMessage());
          }
          isFailing = true;
          slots.await(() -> isStopping, Deadline.after(oneToTwoSeconds()));
        }
      }
    }
  }

  void stop() {
    isStopping = true;
    api.withdraw();
    slots.update();
  }

  boolean isStopping() {
    return isStopping;
  }

  /** Returns false if the worker is stopping. */
  private boolean awaitFreeSlot() throws InterruptedException {
    slots.await(() -> isStopping || slots.used() < concurrency);
    return !isStopping;
  }

  private List<Run> claim() throws IOException {
    Deadline requestedAt = Deadline.now();
    List<Run> runs =
        api.claim(handlers.queue, concurrency - slots.used()).stream()
            .map(fields -> createRun.apply(fields, requestedAt))
            .toList();
    slots.add(runs);
    return runs;
  }

  private void start(List<Run> runs) throws InterruptedException {
    slots.await(
        () -> isStopping || runs.stream().allMatch(run -> run.mayStart || run.outcome() != null));
    var admitted = new ArrayList<Run>();
    var surplus = new ArrayList<Run>();
    for (Run run : runs) {
      if (isStopping) {
        run.decline(Outcome.REQUEUE);
      } else if (run.isSuspect() && !slots.admitSuspect(run)) {
        run.decline(Outcome.postpone(oneToTwoSeconds()));
        surplus.add(run);
      } else {
        admitted.add(run);
      }
    }
    // Surplus suspects are snoozed first, because a poison job may crash the process at once.
    slots.await(() -> surplus.stream().allMatch(run -> run.isRecorded));
    admitted.forEach(handlers::start);
  }

  private static Duration oneToTwoSeconds() {
    return Duration.ofMillis(ThreadLocalRandom.current().nextLong(1000, 2000));
  }
}
