package com.example.shop.outbox;

import static java.util.Objects.requireNonNull;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.UUID;

/**
 * An event or a job for {@link Outbox#enqueue}.
 *
 * <p>The application's {@code JsonMapper} serializes the payload, so a {@code String} becomes a
 * JSON string. Wrap finished JSON in Jackson's {@code RawValue}. A {@code byte[]} is sent as it is.
 */
public final class Message {
  final String aggregateType;
  final String aggregateId;
  final String type;
  final Object payload;
  final Map<String, String> headers = new LinkedHashMap<>();
  String queue = "default";
  String destination;
  String idempotencyKey;
  Duration delay;

  private Message(String aggregateType, Object aggregateId, String type, Object payload) {
    this.aggregateType = requireNonNull(aggregateType, "aggregateType is null");
    this.aggregateId =
        requireNonNull(aggregateId, "aggregateId is null; save the entity first").toString();
    this.type = requireNonNull(type, "type is null");
    this.payload = payload;
  }

  /** Creates an event. The events of one aggregate are delivered in order. */
  public static Message event(
      String aggregateType, Object aggregateId, String type, Object payload) {
    return new Message(aggregateType, aggregateId, type, payload);
  }

  /** Creates a job. For jobs that run in order, use {@code event(…).queue(…)} instead. */
  public static Message job(String queue, String type, Object payload) {
    return new Message("outbox-job", UUID.randomUUID(), type, payload).queue(queue);
  }

  /** Selects another queue than {@code default}. */
  public Message queue(String queue) {
    this.queue = requireNonNull(queue, "queue is null");
    return this;
  }

  /** Overrides the queue's destination, such as its Kafka topic. */
  public Message destination(String destination) {
    this.destination = destination;
    return this;
  }

  /** Adds a header. Names that start with {@code outbox-} are reserved. */
  public Message header(String name, String value) {
    headers.put(name, requireNonNull(value, () -> "the header " + name + " is null"));
    return this;
  }

  /** Postpones the delivery. Later events of the aggregate do not wait for this one. */
  public Message delay(Duration delay) {
    this.delay = delay;
    return this;
  }

  /** Skips this message if the queue still holds one with the same key. Needs PostgreSQL. */
  public Message idempotencyKey(String key) {
    this.idempotencyKey = key;
    return this;
  }
}
