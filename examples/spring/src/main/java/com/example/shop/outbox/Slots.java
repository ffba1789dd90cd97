package com.example.shop.outbox;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;

/**
 * The jobs that a worker holds. A job uses a slot until its outcome is recorded and its handler has
 * returned. Handlers never take this object's lock, so they cannot hold up a heartbeat with it.
 */
final class Slots {
  static final Duration SCAN_INTERVAL = Duration.ofMillis(50);

  /** The one suspected poison job that may run in this process. */
  private static final AtomicReference<Run> suspect = new AtomicReference<>();

  private final List<Run> runs = new ArrayList<>();

  synchronized boolean admitSuspect(Run run) {
    // A job that has already left its slot would never make way for the next suspect.
    return runs.contains(run) && suspect.compareAndSet(null, run);
  }

  synchronized List<Run> runs() {
    return List.copyOf(runs);
  }

  synchronized int used() {
    return runs.size();
  }

  synchronized boolean areRecorded() {
    return runs.stream().allMatch(run -> run.isRecorded);
  }

  synchronized void add(List<Run> claimed) {
    runs.addAll(claimed);
    notifyAll();
  }

  /** Frees the slots of finished jobs, and lets the waiting threads check their conditions. */
  synchronized void update() {
    for (var iterator = runs.iterator(); iterator.hasNext(); ) {
      Run run = iterator.next();
      if (run.isRecorded && !run.isRunning()) {
        suspect.compareAndSet(run, null);
        iterator.remove();
      }
    }
    notifyAll();
  }

  /** Lets the other workers of this process run suspects after this one has stopped. */
  synchronized void close() {
    runs.forEach(run -> suspect.compareAndSet(run, null));
  }

  /** Sleeps while the worker is idle. */
  void awaitJobs() throws InterruptedException {
    await(() -> !runs.isEmpty());
  }

  void await(BooleanSupplier condition) throws InterruptedException {
    await(condition, Deadline.never());
  }

  /** Returns whether the condition was met before the deadline. */
  synchronized boolean await(BooleanSupplier condition, Deadline deadline)
      throws InterruptedException {
    while (!condition.getAsBoolean()) {
      if (deadline.hasPassed()) {
        return false;
      }
      TimeUnit.NANOSECONDS.timedWait(this, deadline.remaining().toNanos());
    }
    return true;
  }
}
