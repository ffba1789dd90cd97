package com.example.shop.outbox;

import java.io.Serial;

/** Makes a job a dead letter without further attempts. */
public final class PermanentFailureException extends RuntimeException {
  @Serial private static final long serialVersionUID = 1;

  /** The message becomes the job's error. */
  public PermanentFailureException(String message) {
    super(message);
  }

  /** The message becomes the job's error, and the cause is stored with the attempt. */
  public PermanentFailureException(String message, Throwable cause) {
    super(message, cause);
  }
}
