package com.example.shop.outbox;

import java.io.Serial;
import java.time.Duration;

/** Postpones a job without using up an attempt. */
public final class SnoozeException extends RuntimeException {
  @Serial private static final long serialVersionUID = 1;
  private static final Duration MAX_DELAY = Duration.ofDays(365);

  final Duration delay;

  /** Operators see the reason in {@code outbox why}. */
  public SnoozeException(Duration delay, String reason) {
    super(reason, null, false, false);
    if (delay.isNegative() || delay.compareTo(MAX_DELAY) > 0) {
      throw new IllegalArgumentException("cannot snooze for " + delay + "; use 0 to 365 days");
    }
    this.delay = delay;
  }
}
