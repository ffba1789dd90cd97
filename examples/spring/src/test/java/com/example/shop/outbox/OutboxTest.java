package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.json.JsonMapper;

@SpringBootTest(properties = {"outbox.worker.enabled=false", "events.token=test"})
class OutboxTest {
  @Autowired Outbox outbox;
  @Autowired ProcessedEvents processed;
  @Autowired JobHandler handler;
  @Autowired DataSource dataSource;
  @Autowired JdbcClient jdbc;
  @Autowired TransactionTemplate jpaTransaction;

  @Test
  @Transactional
  void optionsAreStoredAndAnIdempotencyKeyCountsOnce() {
    Message message =
        job().header("tenant", "é'?").destination("d").delay(Duration.ofHours(1));
    var id = outbox.enqueue(message.idempotencyKey("key")).orElseThrow();

    assertThat(outbox.enqueue(message)).isEmpty();
    String sql =
        """
        SELECT concat_ws(' ', payload, headers ->> 'tenant', destination,
          round(extract(epoch FROM available_at - now()) / 3600)) FROM outbox_tasks WHERE id = ?
        """;
    assertThat(jdbc.sql(sql).param(id).query(String.class).single()).isEqualTo("\"42\" é'? d 1");
  }

  @Test
  void rollbackUndoesEventsAndProcessedIdsWithJpaAndJdbc() {
    var jdbcTransaction = new TransactionTemplate(new JdbcTransactionManager(dataSource));
    // Each round shows that the previous one has left nothing behind.
    for (var transaction : List.of(jpaTransaction, jdbcTransaction, jpaTransaction)) {
      transaction.executeWithoutResult(
          status -> {
            status.setRollbackOnly();
            assertThat(outbox.enqueue(job().idempotencyKey("key"))).isPresent();
            assertThat(processed.once("test", "an-id", () -> {})).isTrue();
          });
    }
  }

  @Test
  void anEventWhoseEffectFailsStaysNewEvenIfTheExceptionIsCaught() {
    var failure = new IOException("checked");
    Effect<IOException> effect =
        () -> {
          throw failure;
        };
    Consumer<TransactionStatus> consume =
        _ -> assertThatThrownBy(() -> processed.once("test", "fails", effect)).isSameAs(failure);
    var jdbcTransaction = new TransactionTemplate(new JdbcTransactionManager(dataSource));
    // Each round shows that the previous one has not recorded the event.
    for (var transaction : List.of(jpaTransaction, jdbcTransaction, jpaTransaction)) {
      assertThatThrownBy(() -> transaction.executeWithoutResult(consume)).hasCause(failure);
    }
  }

  @Test
  void theWritesOfAnInterruptedJobAreRolledBackEvenIfTheExceptionIsCaught() {
    var failure = new InterruptedException();
    Effect<InterruptedException> effect =
        () -> {
          assertThat(outbox.enqueue(job().idempotencyKey("interrupted"))).isPresent();
          throw failure;
        };
    Job job = Job.forTest(handler, "{}", JsonMapper.shared());
    Consumer<TransactionStatus> run =
        _ -> assertThatThrownBy(() -> outbox.complete(job, effect)).isSameAs(failure);
    for (int attempt = 1; attempt <= 2; attempt++) {
      assertThatThrownBy(() -> jpaTransaction.executeWithoutResult(run)).hasCause(failure);
    }
  }

  @Test
  void writesFailWithoutTransaction() {
    assertWritesFail("no transaction is active");
  }

  @Test
  void writesFailAfterTheCommit() {
    var endings = new StringBuilder();
    Consumer<String> check =
        ending -> {
          assertWritesFail("has already ended");
          endings.append(ending);
        };
    jpaTransaction.executeWithoutResult(
        _ ->
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void afterCommit() {
                    check.accept("commit ");
                  }

                  @Override
                  public void afterCompletion(int status) {
                    check.accept("completion");
                  }
                }));
    // Spring only logs a failure in afterCompletion.
    assertThat(endings).hasToString("commit completion");
  }

  @Test
  void writesFailInTheTransactionOfAnotherDatabase() {
    try (var other = new SingleConnectionDataSource("jdbc:sqlite::memory:", true)) {
      new TransactionTemplate(new JdbcTransactionManager(other))
          .executeWithoutResult(
              _ -> {
                assertWritesFail("another DataSource");
                // A query binds its connection to the thread, although that has no transaction.
                jdbc.sql("SELECT 1").query().singleValue();
                assertWritesFail("another DataSource");
              });
    }
  }

  @Test
  @Transactional
  void eachConsumerGetsAnEventOnce() {
    assertDeduplicates(processed, jdbc);
  }

  @Test
  void eachConsumerGetsAnEventOnceOnSqlite() {
    try (var sqlite = new SingleConnectionDataSource("jdbc:sqlite::memory:", true)) {
      JdbcClient client = JdbcClient.create(sqlite);
      client.sql("CREATE TABLE processed_events (event_id TEXT PRIMARY KEY)").update();
      new TransactionTemplate(new JdbcTransactionManager(sqlite))
          .executeWithoutResult(_ -> assertDeduplicates(new ProcessedEvents(sqlite), client));
    }
  }

  private static void assertDeduplicates(ProcessedEvents processed, JdbcClient jdbc) {
    assertThat(processed.once("billing", "an-id", () -> {})).isTrue();
    assertThat(processed.once("billing", "an-id", () -> {})).isFalse();
    assertThat(processed.once("search", "an-id", () -> {})).isTrue();
    jdbc.sql("INSERT INTO processed_events (event_id) VALUES ('unnamed')").update();
    assertThat(processed.once("billing", "unnamed", () -> {})).isFalse();
    assertThatThrownBy(() -> processed.once("billing", "", () -> {}))
        .hasMessageContaining("without an id");
    assertThatThrownBy(() -> processed.once("a/b", "an-id", () -> {}))
        .hasMessageContaining("consumer name");
  }

  private void assertWritesFail(String cause) {
    assertThatThrownBy(() -> outbox.enqueue(job())).hasMessageContaining(cause);
    assertThatThrownBy(() -> processed.once("test", "an-id", () -> {}))
        .hasMessageContaining(cause);
  }

  private static Message job() {
    return Message.job("test", "test", "42");
  }
}
