package com.example.shop.outbox;

import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.event.Level;

/** Runs the handlers of one queue. */
final class Handlers {
  private static final Logger log = LoggerFactory.getLogger(Handlers.class);

  final String queue;
  private final Map<String, JobHandler> byType = new HashMap<>();
  private final Duration timeout;

  Handlers(String queue, Collection<? extends JobHandler> handlers, Duration timeout) {
    this.queue = queue;
    this.timeout = timeout;
    for (JobHandler handler : handlers) {
      if (byType.put(handler.type(), handler) != null) {
        throw new IllegalArgumentException(
            "the job type %s of the queue %s has two handlers; remove one"
                .formatted(handler.type(), queue));
      }
    }
  }

  /** A virtual thread could wait for busy ones, and its job could then not start immediately. */
  void start(Run run) {
    Thread.ofPlatform().daemon().name("outbox-" + queue + "-job").start(() -> execute(run));
  }

  private void execute(Run run) {
    if (!run.begin(timeout)) {
      return;
    }
    // This remains if describing an exception fails too, for example for lack of memory.
    Outcome outcome = Outcome.failure("the handler threw an exception that cannot be described");
    try {
      outcome = call(run);
    } finally {
      run.end(outcome);
    }
  }

  private Outcome call(Run run) {
    Job job = run.job;
    JobHandler handler = job.type() == null ? null : byType.get(job.type());
    if (handler == null) {
      // During a deployment, another worker may have the handler, so this is not permanent.
      String error = "no handler for job type '" + job.type() + "'; add a JobHandler bean for it";
      run.warn("job failed", error);
      return Outcome.failure(error);
    }
    try {
      handler.handle(job);
      return job.hasTriedAck ? Outcome.ACKED_IN_SQL : Outcome.DONE;
    } catch (Throwable thrown) {
      if (!run.isStoppedEarly() && !(thrown instanceof SnoozeException)) {
        boolean isFinal =
            thrown instanceof PermanentFailureException || job.attempt() >= job.maxAttempts();
        log.atLevel(isFinal ? Level.ERROR : Level.WARN)
            .setCause(thrown)
            .log("job failed: id={} type={} attempt={}", job.id(), job.type(), job.attempt());
      }
      return Outcome.of(thrown);
    }
  }
}
