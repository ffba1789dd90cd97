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
   * Records an event in the current transaction, and applies it if it is new to the consumer. If
   * the effect fails, the transaction cannot commit.
   *
   * @param consumer a name such as {@code billing}; never change it, or every event is new again
   * @param eventId the id as you received it, or {@code STORE:ID} if the relay names its store
   * @return whether the event was new
   */
  public <E extends Exception> boolean once(String consumer, String eventId, Effect<E> effect)
      throws E {
    if (!CONSUMER.matcher(consumer).matches()) {
      throw new IllegalArgumentException(
          "invalid consumer name '" + consumer + "'; use 1 to 63 ASCII letters, digits and _.-");
    }
    if (eventId == null || eventId.isBlank()) {
      throw new IllegalArgumentException(
          "cannot deduplicate an event without an id; pass the value of its id header");
    }
    var jdbc = transaction.require("record the event " + eventId);
    if (jdbc.update(INSERT, consumer + "/" + eventId, eventId) == 0) {
      return false;
    }
    transaction.applyOrPreventCommit(effect, "the event " + eventId);
    return true;
  }
}
