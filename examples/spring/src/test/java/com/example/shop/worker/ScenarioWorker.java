package com.example.shop.worker;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import com.example.shop.outbox.Worker;
import com.example.shop.outbox.WorkerException;
import com.example.shop.outbox.WorkerSettings;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.slf4j.LoggerFactory;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** The worker that the tests in clients/tests start. Applications do not need it. */
final class ScenarioWorker {
  private ScenarioWorker() {}

  static void main(String[] args) throws Exception {
    // The tests search the output for words that the messages at INFO also contain.
    ((Logger) LoggerFactory.getLogger(Logger.ROOT_LOGGER_NAME)).setLevel(Level.WARN);
    JsonNode arguments = JsonMapper.shared().readTree(args[0]);
    WorkerSettings settings = settings(arguments);
    if (settings.url().getScheme().equals("https")
        && System.getenv("SSL_CERT_FILE") instanceof String file) {
      trustOnly(Path.of(file));
    }
    String queue = arguments.get("queue").asString();
    var handlers = new ScenarioHandlers(arguments.path("database")).forQueue(queue);
    var worker = new Worker(queue, handlers, settings, JsonMapper.shared());
    Runtime.getRuntime().addShutdownHook(new Thread(() -> stopAndWait(worker)));
    int status = 0;
    try {
      worker.run();
    } catch (WorkerException e) {
      IO.println("WorkerError: " + e.getMessage());
      status = 1;
    }
    // After a signal, only this sets the exit status.
    Runtime.getRuntime().halt(status);
  }

  private static void stopAndWait(Worker worker) {
    worker.stop();
    while (true) {
      LockSupport.park();
    }
  }

  private static WorkerSettings settings(JsonNode arguments) {
    JsonNode options = arguments.get("options");
    return new WorkerSettings(
        URI.create(arguments.get("url").asString()),
        options.get("token").asString(),
        options.path("concurrency").asInt(1),
        duration(options.get("timeout")),
        options.has("grace") ? duration(options.get("grace")) : Duration.ofSeconds(10),
        duration(options.get("lease")),
        options.path("name").stringValue(null));
  }

  private static Duration duration(JsonNode seconds) {
    return seconds == null ? null : Duration.ofMillis(Math.round(seconds.asDouble() * 1000));
  }

  /** The JVM has no variable that names a certificate to trust. */
  private static void trustOnly(Path file) throws GeneralSecurityException, IOException {
    var store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    try (var pem = Files.newInputStream(file)) {
      var certificate = CertificateFactory.getInstance("X.509").generateCertificate(pem);
      store.setCertificateEntry("relay", certificate);
    }
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    var context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    SSLContext.setDefault(context);
  }
}
