package com.example.shop.outbox;

import java.time.Duration;

/** A time on the monotonic clock. */
record Deadline(long nanoTime) {
  static Deadline now() {
    return new Deadline(System.nanoTime());
  }

  static Deadline after(Duration duration) {
    return now().plus(duration);
  }

  static Deadline never() {
    return after(Duration.ofDays(100 * 365));
  }

  Deadline plus(Duration duration) {
    return new Deadline(nanoTime + duration.toNanos());
  }

  Duration remaining() {
    return Duration.ofNanos(nanoTime - System.nanoTime());
  }

  boolean hasPassed() {
    return !remaining().isPositive();
  }
}
