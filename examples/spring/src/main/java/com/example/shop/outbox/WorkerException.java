package com.example.shop.outbox;

import java.io.Serial;

/** The worker cannot continue, or has stopped without recording every outcome. */
public final class WorkerException extends RuntimeException {
  @Serial private static final long serialVersionUID = 1;

  WorkerException(String message) {
    super(message);
  }

  WorkerException(String message, Throwable cause) {
    super(message, cause);
  }
}
