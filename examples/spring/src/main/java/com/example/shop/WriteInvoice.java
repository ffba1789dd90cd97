package com.example.shop;

import com.example.shop.outbox.Job;
import com.example.shop.outbox.JobHandler;
import com.example.shop.outbox.Outbox;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

// docs: begin
@Component
class WriteInvoice implements JobHandler {
  record Payload(long orderId) {}

  private final JdbcClient jdbc;
  private final Outbox outbox;

  WriteInvoice(JdbcClient jdbc, Outbox outbox) {
    this.jdbc = jdbc;
    this.outbox = outbox;
  }

  @Override
  public String queue() {
    return "invoices";
  }

  @Override
  public String type() {
    return "write-invoice";
  }

  @Override
  @Transactional
  public void handle(Job job) {
    long orderId = job.payload(Payload.class).orderId();
    outbox.complete(
        job, () -> jdbc.sql("INSERT INTO invoices (order_id) VALUES (?)").param(orderId).update());
  }
}
// docs: end
