package com.example.shop.outbox;

import java.util.Optional;
import java.util.UUID;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;
import tools.jackson.databind.json.JsonMapper;

/** Writes to the outbox in the caller's transaction, whether JDBC or JPA manages it. */
@Component
public class Outbox {
  private static final String POSTGRESQL_ENQUEUE =
      """
      SELECT outbox_enqueue(queue => ?, aggregate_type => ?, aggregate_id => ?, event_type => ?,
        destination => ?, headers => CAST(? AS json), delay => ? * interval '1 millisecond',
        payload => CAST(? AS json), payload_bytes => CAST(? AS bytea), idempotency_key => ?)
      """;
  private static final String SQLITE_ENQUEUE =
      """
      INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, destination,
        headers, available_at, payload, id)
      VALUES (?, ?, ?, ?, ?, ?, CAST(unixepoch('subsec') * 1000 AS INTEGER) + ?, coalesce(?, ?), ?)
      """;

  private final CurrentTransaction transaction;
  private final JsonMapper json;

  /** Creates an outbox whose tables are in the default schema of {@code dataSource}. */
  public Outbox(DataSource dataSource, JsonMapper json) {
    this.transaction = new CurrentTransaction(dataSource);
    this.json = json;
  }

  /**
   * Inserts an event or a job, which is delivered only if the current transaction commits.
   *
   * <p>Hibernate needs no flush before this call. An event gets its place in the order at the
   * commit, and by then Hibernate has updated, and so locked, the aggregate's row.
   *
   * @return the id, or nothing if the message's idempotency key is taken
   */
  public Optional<UUID> enqueue(Message message) {
    JdbcTemplate jdbc = transaction.require("enqueue " + message.type);
    if (!transaction.isSqlite()) {
      Object[] arguments = arguments(message, message.idempotencyKey);
      return Optional.ofNullable(jdbc.queryForObject(POSTGRESQL_ENQUEUE, UUID.class, arguments));
    }
    if (message.idempotencyKey != null) {
      throw new UnsupportedOperationException(
          "cannot enqueue " + message.type + " on SQLite with an idempotency key; omit the key");
    }
    UUID id = UUID.randomUUID();
    jdbc.update(SQLITE_ENQUEUE, arguments(message, id.toString()));
    return Optional.of(id);
  }

  /**
   * Applies a job's writes and completes the job in the current transaction, so that the writes
   * take effect exactly once. If either step fails, the transaction cannot commit.
   *
   * <p>Call it last. If another worker may have taken over the job, it throws an exception that
   * contains {@code outbox_lease_lost}.
   */
  public <E extends Exception> void complete(Job job, Effect<E> effect) throws E {
    JdbcTemplate jdbc = transaction.require("complete the job " + job.id());
    transaction.applyOrPreventCommit(
        () -> {
          effect.apply();
          ack(job, jdbc);
        },
        "the job " + job.id());
  }

  private void ack(Job job, JdbcTemplate jdbc) {
    job.ackWith(
        token -> {
          if (transaction.isSqlite()) {
            jdbc.update("INSERT INTO outbox_ack (token) VALUES (?)", token);
          } else {
            jdbc.queryForList("SELECT outbox_ack(?)", token);
          }
        });
  }

  private Object[] arguments(Message message, String identity) {
    byte[] bytes = message.payload instanceof byte[] binary ? binary : null;
    boolean isJson = message.payload != null && bytes == null;
    return new Object[] {
      message.queue,
      message.aggregateType,
      message.aggregateId,
      message.type,
      message.destination,
      // The application's mapper could be configured to drop or wrap entries.
      message.headers.isEmpty() ? null : JsonMapper.shared().writeValueAsString(message.headers),
      message.delay == null ? null : message.delay.toMillis(),
      isJson ? json.writeValueAsString(message.payload) : null,
      bytes,
      identity
    };
  }
}
