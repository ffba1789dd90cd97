package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URLEncoder;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.JsonNode;

/**
 * One thread's client of the worker API. A request throws {@link IOException} if it may succeed
 * later, and {@link WorkerException} if it cannot.
 */
final class RelayApi implements AutoCloseable {
  /** The result for one item of a report. */
  enum Status {
    OK,
    BUSY,
    LOST,
    CANCELLED
  }

  static final int MAX_ITEMS = 1000;
  static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(10);
  static final Duration RETRY_INTERVAL = Duration.ofSeconds(1);
  private static final Duration CLAIM_WAIT = Duration.ofSeconds(30);
  private static final int MAX_JOBS_PER_CLAIM = 100;

  private final WorkerSettings settings;
  private final String token;
  private final HttpConnection connection;
  private final AtomicBoolean hasReachedRelay;

  /** The clients of a worker share {@code hasReachedRelay}. */
  RelayApi(WorkerSettings settings, AtomicBoolean hasReachedRelay) {
    this.settings = settings;
    this.token = settings.token().strip();
    this.connection = new HttpConnection(settings.url(), token);
    this.hasReachedRelay = hasReachedRelay;
  }

  List<Job.Fields> claim(String queue, int freeSlots) throws IOException {
    var body = new HashMap<String, Object>();
    body.put("max", Math.min(freeSlots, MAX_JOBS_PER_CLAIM));
    body.put("wait_seconds", CLAIM_WAIT.toSeconds());
    if (settings.name() != null) {
      body.put("worker", settings.name());
    }
    if (settings.lease() != null) {
      body.put("lease_seconds", settings.lease().toMillis() / 1000.0);
    }
    String path = "/v1/queues/" + URLEncoder.encode(queue, UTF_8).replace("+", "%20") + "/claim";
    return post(path, body, CLAIM_WAIT.plus(REQUEST_TIMEOUT), RelayJson::readJobs);
  }

  /** Returns the status of each token. */
  Map<String, Status> report(String route, List<Map<String, Object>> items, Duration timeout)
      throws IOException {
    return post("/v1/jobs/" + route, Map.of("jobs", items), timeout, RelayApi::readStatuses);
  }

  void withdraw() {
    connection.withdraw();
  }

  @Override
  public void close() {
    connection.close();
  }

  private <T> T post(String path, Object body, Duration timeout, Function<String, T> reader)
      throws IOException {
    HttpConnection.Response response;
    try {
      response = connection.post(path, RelayJson.MAPPER.writeValueAsBytes(body), timeout);
    } catch (IOException e) {
      String fix =
          e.getCause() instanceof CertificateException
              ? "; if the relay has a self-signed certificate, add it to the JVM's trust store"
              : "";
      throw new IOException(describe(path, "failed: " + e + fix), e);
    }
    int status = response.status();
    if (status == 200) {
      try {
        T result = reader.apply(response.body());
        hasReachedRelay.set(true);
        return result;
      } catch (JacksonException _) {
        // Something other than a relay has responded, which is handled below.
      }
    }
    String message = readError(response.body());
    String cause = "returned HTTP " + status + (message == null ? "" : " (" + message + ")");
    // Once the URL has proved right, a foreign response comes from a proxy that lost its relay.
    boolean isFromProxy = message == null && hasReachedRelay.get();
    if (status >= 500 || status == 408 || status == 429 || isFromProxy) {
      throw new IOException(describe(path, cause));
    }
    throw new WorkerException(describe(path, cause + "; " + fix(status)));
  }

  private String describe(String path, String cause) {
    return "POST " + path + " at " + settings.url() + " " + cause.replace(token, "[token]");
  }

  private static String fix(int status) {
    return switch (status) {
      case 401 -> "set outbox.worker.token to a line of the relay's workers.token_file";
      case 404 -> "check outbox.worker.url, and set workers = true for the queue in outbox.toml";
      default -> "check that outbox.worker.url is the worker API; redirects are not followed";
    };
  }

  private static Map<String, Status> readStatuses(String response) {
    var statuses = new HashMap<String, Status>();
    for (JsonNode result : RelayJson.MAPPER.readTree(response).required("results")) {
      statuses.put(
          result.required("token").asString(),
          switch (result.required("status").asString()) {
            case "ok" -> Status.OK;
            case "busy" -> Status.BUSY;
            case "cancelled" -> Status.CANCELLED;
            default -> Status.LOST;
          });
    }
    return statuses;
  }

  /** Returns the message of the relay's error. Some gateways send one with a numeric code. */
  private static String readError(String response) {
    try {
      JsonNode error = RelayJson.MAPPER.readTree(response).path("error");
      return error.path("code").isString() ? error.path("message").asString() : null;
    } catch (JacksonException _) {
      return null;
    }
  }
}
