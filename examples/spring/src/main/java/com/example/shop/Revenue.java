package com.example.shop;

import com.example.shop.outbox.ProcessedEvents;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** A consumer, which would usually be a part of another service. */
@Service
class Revenue {
  private final ProcessedEvents processed;
  private final JdbcClient jdbc;

  Revenue(ProcessedEvents processed, JdbcClient jdbc) {
    this.processed = processed;
    this.jdbc = jdbc;
  }

  // docs: begin
  @Transactional
  void add(String eventId, OrderPlaced event) {
    processed.once(
        "revenue",
        eventId,
        () -> jdbc.sql("UPDATE revenue SET cents = cents + ?").param(event.cents()).update());
  }
  // docs: end
}
