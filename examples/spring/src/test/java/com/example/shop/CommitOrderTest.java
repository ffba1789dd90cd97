package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import com.example.shop.outbox.Message;
import com.example.shop.outbox.Outbox;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

@SpringBootTest(properties = {"outbox.worker.enabled=false", "events.token=test"})
class CommitOrderTest {
  @Autowired OrderRepository repository;
  @Autowired Outbox outbox;
  @Autowired JdbcClient jdbc;
  @Autowired PlatformTransactionManager manager;

  @Test
  void eventsFollowTheCommitsAlthoughHibernateUpdatesTheRowLast() {
    var transaction = new TransactionTemplate(manager);
    transaction.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    long id = repository.save(new Order(1)).id();
    try {
      transaction.executeWithoutResult(
          _ -> {
            ship(id, "commits-last");
            transaction.executeWithoutResult(_ -> ship(id, "commits-first"));
          });

      var types = jdbc.sql("SELECT event_type FROM outbox_tasks WHERE queue = 'test' ORDER BY seq");
      assertThat(types.query(String.class).list()).containsExactly("commits-first", "commits-last");
    } finally {
      jdbc.sql("DELETE FROM outbox_tasks WHERE queue = 'test'").update();
      repository.deleteById(id);
    }
  }

  private void ship(long id, String carrier) {
    repository.findById(id).orElseThrow().shipWith(carrier);
    outbox.enqueue(Message.event("orders", id, carrier, null).queue("test"));
  }
}
