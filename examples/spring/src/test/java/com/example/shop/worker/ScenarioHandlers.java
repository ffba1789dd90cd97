package com.example.shop.worker;

import com.example.shop.outbox.Job;
import com.example.shop.outbox.JobHandler;
import com.example.shop.outbox.Message;
import com.example.shop.outbox.Outbox;
import com.example.shop.outbox.PermanentFailureException;
import com.example.shop.outbox.SnoozeException;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.util.RawValue;

/** The handlers of clients/tests/worker.py. */
record ScenarioHandlers(JsonNode database) {
  private record Handler(String queue, String type, ScenarioHandlers handlers)
      implements JobHandler {
    @Override
    public void handle(Job job) {
      handlers.handle(job);
    }
  }

  private static final String TYPES =
      "show succeed fail fail_with_cause permanent snooze block poll work hang ignore_cancellation "
          + "wait copy copy_without_commit copy_and_wait work_and_copy";

  List<? extends JobHandler> forQueue(String queue) {
    return Stream.of(TYPES.split(" ")).map(type -> new Handler(queue, type, this)).toList();
  }

  private void handle(Job job) {
    switch (job.type()) {
      case "show" -> show(job);
      case "succeed" -> {}
      case "fail" ->
          throw new AssertionError(
              "broken \0 " + Character.MIN_HIGH_SURROGATE + " " + "é".repeat(2_000_000));
      case "fail_with_cause" ->
          throw new IllegalStateException(
              "cannot send the mail", new IOException("connection refused"));
      case "permanent" -> throw new PermanentFailureException("no such user");
      case "snooze" -> throw new SnoozeException(Duration.ofHours(1), "the mail server is down");
      case "block", "poll" -> block(job, job::isCancelled);
      case "work", "hang", "ignore_cancellation" -> block(job, () -> false);
      case "wait" -> blockOrFail(job);
      case "copy", "copy_without_commit" -> copy(job);
      case "copy_and_wait" -> {
        copy(job);
        blockOrFail(job);
      }
      case "work_and_copy" -> {
        block(job, () -> false);
        copy(job);
      }
      default -> throw new AssertionError(job.type());
    }
  }

  private static void show(Job job) {
    IO.println(
        Stream.of(
                job.queue(), job.type(), job.aggregateType(), job.aggregateId(),
                job.headers().get("tenant"), job.attempt(), job.maxAttempts(), job.lostCount())
            .map(String::valueOf)
            .collect(Collectors.joining(" ")));
    IO.println("created " + BigDecimal.valueOf(job.createdAt().toEpochMilli(), 3));
  }

  /** Returns true when the test creates a file that is named after the job. */
  private static boolean block(Job job, BooleanSupplier isCancelled) {
    IO.println("started " + job.id());
    while (!Files.exists(Path.of(job.id()))) {
      if (isCancelled.getAsBoolean()) {
        IO.println("cancelled " + job.id());
        return false;
      }
      try {
        Thread.sleep(20);
      } catch (InterruptedException _) {
        // Only isCancelled decides whether this handler stops.
      }
    }
    return true;
  }

  private static void blockOrFail(Job job) {
    if (!block(job, job::isCancelled)) {
      throw new CancellationException();
    }
  }

  private void copy(Job job) {
    DataSource dataSource = dataSource();
    var outbox = new Outbox(dataSource, JsonMapper.shared());
    Object payload =
        job.payloadJson() == null ? job.payloadBytes() : new RawValue(job.payloadJson());
    new TransactionTemplate(new JdbcTransactionManager(dataSource))
        .executeWithoutResult(
            transaction -> {
              try {
                outbox.complete(job, () -> outbox.enqueue(Message.job("copies", "copy", payload)));
              } catch (DataAccessException e) {
                IO.println("ack failed: " + e.getMostSpecificCause());
                throw e;
              }
              if (job.type().equals("copy_without_commit")) {
                transaction.setRollbackOnly();
              }
            });
  }

  private DataSource dataSource() {
    String url = database.get("url").asString();
    if (url.startsWith("sqlite://")) {
      return new DriverManagerDataSource(url.replace("sqlite://", "jdbc:sqlite:")
          + "?busy_timeout=30000");
    }
    String user = URI.create(url).getUserInfo();
    var dataSource = new DriverManagerDataSource("jdbc:" + url.replace(user + "@", ""), user, "");
    dataSource.setSchema(database.get("schema").stringValue(null));
    return dataSource;
  }
}
