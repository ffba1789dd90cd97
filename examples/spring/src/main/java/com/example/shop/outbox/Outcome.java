package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import org.springframework.core.NestedExceptionUtils;

/** How a run has ended, as a route of the worker API and the fields of its item. */
record Outcome(Action action, Map<String, Object> fields) {
  /** The routes that end a run. */
  enum Action {
    ACK("ack", RelayApi.MAX_ITEMS),
    // With their texts, this many items always fit into the 1 MiB of a request.
    NACK("nack", 16),
    SNOOZE("snooze", 16);

    final String route;
    final int maxItems;

    Action(String route, int maxItems) {
      this.route = route;
      this.maxItems = maxItems;
    }
  }

  private static final int MAX_SUMMARY_CHARS = 1000;
  private static final int MAX_TRACE_CHARS = 8000;

  static final Outcome DONE = new Outcome(Action.ACK, Map.of());
  static final Outcome REQUEUE = postpone(Duration.ZERO);

  /** The relay recognizes this reason, and records the interrupted run. */
  static final Outcome INTERRUPTED =
      REQUEUE.with("reason", "the worker shut down before the job finished");

  /** Only the database knows whether an ack in SQL was committed. If so, this has no effect. */
  static final Outcome ACKED_IN_SQL =
      failure("the handler returned, but its ack was not committed; let the transaction commit");

  static Outcome postpone(Duration delay) {
    return new Outcome(Action.SNOOZE, Map.of("delay_seconds", delay.toMillis() / 1000.0));
  }

  static Outcome failure(String error) {
    return new Outcome(Action.NACK, Map.of("error", error));
  }

  static Outcome of(Throwable thrown) {
    return switch (thrown) {
      case SnoozeException snooze -> {
        // The handler has run without crashing the process, so the job is no poison job.
        Outcome outcome = postpone(snooze.delay).with("reset_lost_count", true);
        String reason = snooze.getMessage();
        yield reason == null ? outcome : outcome.with("reason", cut(reason, MAX_SUMMARY_CHARS));
      }
      case PermanentFailureException _ when thrown.getMessage() != null ->
          failure(withTrace(thrown.getMessage(), thrown)).with("permanent", true);
      default ->
          failure(withTrace(summary(thrown), thrown))
              .with("permanent", thrown instanceof PermanentFailureException);
    };
  }

  Outcome with(String name, Object value) {
    var copy = new HashMap<>(fields);
    copy.put(name, value);
    return new Outcome(action, copy);
  }

  private static String summary(Throwable thrown) {
    Throwable root = NestedExceptionUtils.getRootCause(thrown);
    return root == null ? thrown.toString() : thrown + "; caused by " + root;
  }

  /** The form feed keeps the stack trace out of the job's {@code last_error}. */
  private static String withTrace(String summary, Throwable thrown) {
    var trace = new StringWriter();
    thrown.printStackTrace(new PrintWriter(trace));
    return cut(summary, MAX_SUMMARY_CHARS) + "\f" + cut(trace.toString(), MAX_TRACE_CHARS);
  }

  /** Keeps both ends, because a stack trace ends with the root cause. */
  private static String cut(String text, int maxChars) {
    String kept =
        text.length() <= maxChars
            ? text
            : text.substring(0, maxChars / 2) + "…" + text.substring(text.length() - maxChars / 2);
    // Encoding replaces unpaired surrogates, for which the relay would reject the whole request.
    return new String(kept.getBytes(UTF_8), UTF_8);
  }
}
