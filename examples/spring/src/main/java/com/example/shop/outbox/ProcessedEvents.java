package com.example.shop.outbox;

import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.springframework.stereotype.Component;

/** Deduplicates received events with the table {@code processed_events}. */
@Component
public class ProcessedEvents {
  private static final Pattern CONSUMER = Pattern.compile("[A-Za-z0-9_.-]{1,63}");

  // As in the other clients, a stored id without a consumer's name counts for every consumer.
  private static final String INSERT =
      """
      INSERT INTO processed_events (event_id) SELECT ?
      WHERE NOT EXISTS (SELECT 1 FROM processed_events WHERE event_id = ?)
      ON CONFLICT (event_id) DO NOTHING
      """;

  private final CurrentTransaction transaction;

  /** Uses the database that holds the data which the events change. */
  public ProcessedEvents(DataSource dataSource) {
    this.transaction = new CurrentTransaction(dataSource);
  }

  /**
   * Records an event in the current transaction, and returns whether it is new to the consumer.
   * Apply a new event in the same transaction.
   *
   * @param consumer a name such as {@code billing}; never change it, or every event is new again
   * @param eventId the id as you received it, or {@code STORE:ID} if the relay names its store
   */
  public boolean once(String consumer, String eventId) {
    if (!CONSUMER.matcher(consumer).matches()) {
      throw new IllegalArgumentException(
          "invalid consumer name '" + consumer + "'; use 1 to 63 ASCII letters, digits and _.-");
    }
    if (eventId == null || eventId.isBlank()) {
      throw new IllegalArgumentException(
          "cannot deduplicate an event without an id; pass the value of its id header");
    }
    return transaction
            .require("record the event " + eventId)
            .update(INSERT, consumer + "/" + eventId, eventId)
        == 1;
  }
}
