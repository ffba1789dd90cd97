package com.example.shop.outbox;

import java.net.URI;
import java.time.Duration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code outbox.worker.*}.
 *
 * @param url the address of the relay's worker API
 * @param token a line of the relay's {@code workers.token_file}
 * @param concurrency how many jobs of each queue run at the same time
 * @param timeout the limit for each attempt, or null for none
 * @param grace how long running jobs may continue after a shutdown has begun
 * @param lease the length of a lease, or null for that of the queue
 * @param name the name that operators see, or null for the worker's IP address
 */
@ConfigurationProperties("outbox.worker")
public record WorkerSettings(
    @DefaultValue("http://127.0.0.1:9466") URI url,
    String token,
    @DefaultValue("1") int concurrency,
    Duration timeout,
    @DefaultValue("10s") Duration grace,
    Duration lease,
    String name) {

  /** Is not a part of the constructor, because Spring's report of a failure there shows values. */
  void validate() {
    boolean isHttp = "http".equals(url.getScheme()) || "https".equals(url.getScheme());
    require(
        isHttp && url.getHost() != null && url.getUserInfo() == null && url.getQuery() == null,
        "url must be like http://127.0.0.1:9466, without credentials or a query");
    require(
        token != null && token.strip().matches("[ -~]+"),
        "token must be a line of the relay's workers.token_file");
    require(concurrency > 0, "concurrency must be at least 1");
    require(timeout == null || timeout.isPositive(), "timeout must be positive, such as 5m");
    require(!grace.isNegative(), "grace must not be negative");
    require(
        lease == null || lease.toSeconds() >= 1 && lease.compareTo(Duration.ofHours(12)) <= 0,
        "lease must be from 1s to 12h");
  }

  /** Omits the token. */
  @Override
  public String toString() {
    return "WorkerSettings[name=" + name + ", concurrency=" + concurrency + "]";
  }

  private static void require(boolean condition, String rule) {
    if (!condition) {
      throw new IllegalArgumentException("cannot start the worker: outbox.worker." + rule);
    }
  }
}
