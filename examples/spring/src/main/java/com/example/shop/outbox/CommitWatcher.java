package com.example.shop.outbox;

import org.springframework.stereotype.Component;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Detects the callbacks that follow a commit. Spring still reports an active transaction there,
 * although a write would commit separately or not at all.
 */
@Component
class CommitWatcher implements TransactionExecutionListener {
  static boolean hasTransactionEnded() {
    // Spring clears the synchronizations before afterCompletion, but not before afterCommit.
    return !TransactionSynchronizationManager.isSynchronizationActive()
        || TransactionSynchronizationManager.getSynchronizations().stream()
            .anyMatch(each -> each instanceof Marker marker && marker.isCommitted);
  }

  @Override
  public void afterBegin(TransactionExecution transaction, Throwable failure) {
    if (failure == null && TransactionSynchronizationManager.isSynchronizationActive()) {
      TransactionSynchronizationManager.registerSynchronization(new Marker());
    }
  }

  private static final class Marker implements TransactionSynchronization {
    private boolean isCommitted;

    @Override
    public int getOrder() {
      return HIGHEST_PRECEDENCE;
    }

    @Override
    public void afterCommit() {
      isCommitted = true;
    }
  }
}
