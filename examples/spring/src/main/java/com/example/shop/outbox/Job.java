package com.example.shop.outbox;

import java.time.Instant;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import tools.jackson.databind.json.JsonMapper;

/** One attempt to run a job. */
public final class Job {
  /** A job as the worker API describes it, except that {@code payload} is JSON text. */
  record Fields(
      String token,
      String id,
      String queue,
      String eventType,
      String aggregateType,
      String aggregateId,
      Map<String, String> headers,
      Instant createdAt,
      int attempt,
      int maxAttempts,
      int lostCount,
      double leaseSeconds,
      double leaseOffsetSeconds,
      String payload,
      byte[] payloadBase64) {}

  final Fields fields;
  volatile boolean isCancelled;
  volatile boolean hasSeenCancellation;
  volatile boolean hasTriedAck;
  volatile boolean isAcked;
  private final JsonMapper json;

  Job(Fields fields, JsonMapper json) {
    this.fields = fields;
    this.json = json;
  }

  /** Creates the first attempt of a job for a test. {@link Outbox#complete} writes no ack. */
  public static Job forTest(JobHandler handler, String payloadJson, JsonMapper json) {
    String id = UUID.randomUUID().toString();
    var fields =
        new Fields(
            null, id, handler.queue(), handler.type(), "outbox-job", id, Map.of(), Instant.now(),
            1, 6, 0, 60, 0, payloadJson, null);
    return new Job(fields, json);
  }

  /** Returns the id, which is the same in every attempt, and so can be an idempotency key. */
  public String id() {
    return fields.id();
  }

  /** Returns the name of the job queue. */
  public String queue() {
    return fields.queue();
  }

  /** Returns the type, which selects the handler. */
  public String type() {
    return fields.eventType();
  }

  /** Returns the first part of the ordering key, or {@code outbox-job} without a key. */
  public String aggregateType() {
    return fields.aggregateType();
  }

  /** Returns the second part of the ordering key. */
  public String aggregateId() {
    return fields.aggregateId();
  }

  /** Returns the headers that the job was enqueued with. */
  public Map<String, String> headers() {
    return fields.headers();
  }

  /** Returns when the job was enqueued, by the database's clock. */
  public Instant createdAt() {
    return fields.createdAt();
  }

  /** Returns the number of this attempt, starting at 1. */
  public int attempt() {
    return fields.attempt();
  }

  /** Returns the number of failed attempts after which the job becomes a dead letter. */
  public int maxAttempts() {
    return fields.maxAttempts();
  }

  /** Returns how often the job's lease has expired, usually because its worker crashed. */
  public int lostCount() {
    return fields.lostCount();
  }

  /** Deserializes the payload with the application's {@code JsonMapper}. */
  public <T> T payload(Class<T> type) {
    if (fields.payload() == null) {
      throw new IllegalStateException(
          "cannot decode the payload: it is missing or not JSON; use payloadBytes for binary data");
    }
    return json.readValue(fields.payload(), type);
  }

  /** Returns the payload's JSON text, or null if the payload is missing or binary. */
  public String payloadJson() {
    return fields.payload();
  }

  /** Returns a binary payload, or null if the payload is missing or JSON. */
  public byte[] payloadBytes() {
    return fields.payloadBase64();
  }

  /** Returns whether the handler should stop. After {@code true}, returning does not complete. */
  public boolean isCancelled() {
    if (isCancelled) {
      hasSeenCancellation = true;
    }
    return hasSeenCancellation;
  }

  void ackWith(Consumer<String> statement) {
    if (fields.token() == null) {
      return;
    }
    hasTriedAck = true;
    statement.accept(fields.token());
    isAcked = true;
  }
}
