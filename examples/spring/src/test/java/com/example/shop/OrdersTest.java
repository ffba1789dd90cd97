package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import com.example.shop.outbox.Job;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;
import tools.jackson.databind.json.JsonMapper;

// docs: begin
@SpringBootTest(properties = {"outbox.worker.enabled=false", "events.token=test"})
@Transactional
class OrdersTest {
  @Autowired Orders orders;
  @Autowired Revenue revenue;
  @Autowired WriteInvoice writeInvoice;
  @Autowired JdbcClient jdbc;
  @Autowired JsonMapper json;

  @Test
  void anOrderCountsOnceAndGetsAnInvoice() {
    final long id = orders.place(4200);

    var event = json.readValue(newestPayload("OrderPlaced"), OrderPlaced.class);
    long before = select("SELECT cents FROM revenue");
    revenue.add("an-id", event);
    revenue.add("an-id", event);
    assertThat(select("SELECT cents FROM revenue")).isEqualTo(before + 4200);

    writeInvoice.handle(Job.forTest(writeInvoice, newestPayload("write-invoice"), json));
    assertThat(select("SELECT max(order_id) FROM invoices")).isEqualTo(id);
  }

  private String newestPayload(String type) {
    String sql = "SELECT payload FROM outbox_tasks WHERE event_type = ? ORDER BY seq DESC LIMIT 1";
    return jdbc.sql(sql).param(type).query(String.class).single();
  }

  private long select(String sql) {
    return jdbc.sql(sql).query(Long.class).single();
  }
}
// docs: end
