package com.example.shop.outbox;

import java.util.Collection;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import tools.jackson.databind.json.JsonMapper;

/** Runs the jobs of one queue, which it gets from a relay's worker API. It runs only once. */
public final class Worker {
  private interface Loop {
    void run() throws InterruptedException;
  }

  private static final Logger log = LoggerFactory.getLogger(Worker.class);

  private final Slots slots = new Slots();
  private final AtomicReference<WorkerException> failure = new AtomicReference<>();
  private final String queue;
  private final WorkerSettings settings;
  private final Claimer claimer;
  private final Reporter reporter;
  private final Heartbeats heartbeats;
  private final Watchdog watchdog;

  /** Creates a worker whose jobs decode their payloads with {@code json}. */
  public Worker(
      String queue,
      Collection<? extends JobHandler> handlers,
      WorkerSettings settings,
      JsonMapper json) {
    settings.validate();
    this.queue = queue;
    this.settings = settings;
    var hasReachedRelay = new AtomicBoolean();
    watchdog = new Watchdog(settings, slots, queue);
    heartbeats = new Heartbeats(new RelayApi(settings, hasReachedRelay), slots, this::fail);
    reporter = new Reporter(new RelayApi(settings, hasReachedRelay), slots, this::fail);
    claimer =
        new Claimer(
            settings.concurrency(),
            new RelayApi(settings, hasReachedRelay),
            slots,
            new Handlers(queue, handlers, settings.timeout()),
            (fields, requestedAt) -> new Run(new Job(fields, json), requestedAt, reporter::wake));
  }

  /**
   * Runs jobs until {@link #stop} is called and their outcomes are recorded.
   *
   * @throws WorkerException if waiting cannot help, for example with a wrong token
   */
  public void run() throws InterruptedException {
    Thread claims = spawn("claims", claimer::run);
    List<Thread> threads =
        List.of(
            claims,
            spawn("outcomes", reporter::run),
            spawn("heartbeats", heartbeats::run),
            spawn("watchdog", watchdog::run));
    log.info("worker started: queue={} concurrency={}", queue, settings.concurrency());
    try {
      slots.await(claimer::isStopping);
      log.info("worker stopping: queue={} jobs={}", queue, slots.used());
      finishJobs(claims);
    } finally {
      stop();
      slots.runs().forEach(run -> run.cancel("the worker has stopped", Outcome.INTERRUPTED));
      threads.forEach(Thread::interrupt);
      slots.close();
    }
    if (failure.get() != null) {
      throw failure.get();
    }
  }

  /** Begins a graceful shutdown, and returns at once. */
  public void stop() {
    claimer.stop();
  }

  private void finishJobs(Thread claims) throws InterruptedException {
    slots.await(slots::areRecorded, Deadline.after(settings.grace()));
    Deadline deadline = Deadline.after(Watchdog.STOP_TIMEOUT.plus(RelayApi.REQUEST_TIMEOUT));
    slots.runs().forEach(Run::requestStop);
    // A withdrawn claim can still return jobs, which are then requeued.
    claims.join(deadline.remaining());
    if (!slots.await(slots::areRecorded, deadline)) {
      fail(
          new WorkerException(
              "cannot record all job outcomes before stopping, because the relay is unavailable "
                  + "or the jobs are locked; those jobs run again when their leases expire"));
    }
  }

  private Thread spawn(String name, Loop loop) {
    Runnable guarded =
        () -> {
          try {
            loop.run();
          } catch (InterruptedException _) {
            // The worker has stopped.
          } catch (WorkerException e) {
            fail(e);
          } catch (RuntimeException | Error e) {
            fail(new WorkerException("the thread for " + name + " failed: " + e, e));
          }
        };
    return Thread.ofPlatform().daemon().name("outbox-" + queue + "-" + name).start(guarded);
  }

  private void fail(WorkerException cause) {
    failure.compareAndSet(null, cause);
    stop();
  }
}
