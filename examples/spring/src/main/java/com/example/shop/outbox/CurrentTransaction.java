package com.example.shop.outbox;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Gives access to a database only inside the transaction that Spring has opened on it. */
final class CurrentTransaction {
  private final DataSource dataSource;
  private final JdbcTemplate jdbc;

  CurrentTransaction(DataSource dataSource) {
    this.dataSource = dataSource;
    this.jdbc = new JdbcTemplate(dataSource);
  }

  /** Is stricter than {@code Propagation.MANDATORY}, which accepts the last two cases below. */
  JdbcTemplate require(String action) {
    if (!TransactionSynchronizationManager.isActualTransactionActive()) {
      throw failure(
          action, "no transaction is active; call it from a @Transactional method of another bean");
    }
    if (CommitWatcher.hasTransactionEnded()) {
      throw failure(
          action,
          "the transaction has already ended; call it before the commit, for example in an "
              + "@EventListener instead of a @TransactionalEventListener");
    }
    if (!TransactionSynchronizationManager.hasResource(dataSource)
        || jdbc.execute(Connection::getAutoCommit)) {
      throw failure(
          action, "the transaction belongs to another DataSource; use this one's manager");
    }
    return jdbc;
  }

  /**
   * Spring commits after a checked or caught exception. An event would then count as applied, and
   * a job's retry would repeat the writes that it had already made.
   */
  <E extends Exception> void applyOrPreventCommit(Effect<E> effect, String subject) throws E {
    try {
      effect.apply();
    } catch (Throwable failure) {
      TransactionSynchronizationManager.registerSynchronization(new Veto(subject, failure));
      throw failure;
    }
  }

  boolean isSqlite() {
    return "SQLite".equals(jdbc.execute(CurrentTransaction::productName));
  }

  private static String productName(Connection connection) throws SQLException {
    return connection.getMetaData().getDatabaseProductName();
  }

  private static RuntimeException failure(String action, String cause) {
    return new IllegalTransactionStateException("cannot " + action + ": " + cause);
  }

  private record Veto(String subject, Throwable failure) implements TransactionSynchronization {
    @Override
    public void beforeCommit(boolean isReadOnly) {
      // After an UnexpectedRollbackException, Spring would assume that it has already rolled back.
      throw new IllegalStateException(
          "cannot commit, because " + subject + " has failed: " + failure, failure);
    }
  }
}
