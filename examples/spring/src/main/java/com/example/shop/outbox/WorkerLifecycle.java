package com.example.shop.outbox;

import static java.util.stream.Collectors.groupingBy;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.LivenessState;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.SmartLifecycle;
import org.springframework.stereotype.Component;
import tools.jackson.databind.json.JsonMapper;

/**
 * Runs a worker for each queue that has a {@link JobHandler} bean. The workers start after the
 * application's other beans, and stop before them, so jobs can use the database until they end.
 */
@Component
@ConditionalOnBooleanProperty(name = "outbox.worker.enabled", matchIfMissing = true)
@EnableConfigurationProperties(WorkerSettings.class)
class WorkerLifecycle implements SmartLifecycle {
  private static final Logger log = LoggerFactory.getLogger(WorkerLifecycle.class);

  private final Map<Worker, Thread> running = new ConcurrentHashMap<>();
  private final Map<String, List<JobHandler>> handlersByQueue;
  private final WorkerSettings settings;
  private final JsonMapper json;
  private final ApplicationEventPublisher events;

  WorkerLifecycle(
      List<JobHandler> handlers,
      WorkerSettings settings,
      JsonMapper json,
      ApplicationEventPublisher events) {
    this.handlersByQueue = handlers.stream().collect(groupingBy(JobHandler::queue));
    this.settings = settings;
    this.json = json;
    this.events = events;
  }

  @Override
  public void start() {
    // All workers are created first, so that none is left running if one is invalid.
    var workers = new HashMap<Worker, Thread>();
    handlersByQueue.forEach(
        (queue, handlers) -> {
          var worker = new Worker(queue, handlers, settings, json);
          // As no daemon, the thread keeps an application without a web server alive.
          var builder = Thread.ofPlatform().daemon(false).name("outbox-" + queue);
          workers.put(worker, builder.unstarted(() -> run(queue, worker)));
        });
    running.putAll(workers);
    workers.values().forEach(Thread::start);
  }

  @Override
  public void stop() {
    running.keySet().forEach(Worker::stop);
    try {
      for (Thread thread : running.values()) {
        thread.join();
      }
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    }
    running.clear();
  }

  @Override
  public boolean isRunning() {
    return !running.isEmpty();
  }

  private void run(String queue, Worker worker) {
    try {
      worker.run();
    } catch (WorkerException | InterruptedException e) {
      log.error("worker failed: queue={}", queue, e);
      // Otherwise the application would look healthy while its jobs pile up.
      AvailabilityChangeEvent.publish(events, e, LivenessState.BROKEN);
    }
  }
}
