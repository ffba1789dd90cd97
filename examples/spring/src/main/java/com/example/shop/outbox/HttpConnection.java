package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import org.apache.hc.core5.http.ContentType;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpHost;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.DefaultConnectionReuseStrategy;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.impl.io.HttpRequestExecutor;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;
import org.apache.hc.core5.http.protocol.HttpCoreContext;
import org.apache.hc.core5.util.Timeout;

/**
 * One thread's HTTP/1.1 connection. It uses no proxy and follows no redirect.
 *
 * <p>The JDK's clients can end a long poll only by discarding its response. Jobs in that response
 * would wait for their leases to expire, and come closer to being treated as poison jobs. This
 * class closes only its sending half, so the relay stops waiting and the response still arrives.
 */
final class HttpConnection implements AutoCloseable {
  record Response(int status, String body) {}

  private static final int CONNECT_TIMEOUT_MILLIS = 10_000;

  /** A firewall may silently drop an idle connection, and the next request would time out. */
  private static final Duration IDLE_TIMEOUT = Duration.ofSeconds(4);

  private final URI url;
  private final String token;
  private volatile Socket tcp;
  private volatile boolean isWithdrawn;
  private DefaultBHttpClientConnection http;
  private Deadline reusableUntil = Deadline.now();

  HttpConnection(URI url, String token) {
    this.url = URI.create(url.toASCIIString());
    this.token = token;
  }

  /** Sends JSON to a path below the URL. */
  Response post(String path, byte[] body, Duration timeout) throws IOException {
    try {
      if (reusableUntil.hasPassed()) {
        connect(Math.clamp(timeout.toMillis(), 1, CONNECT_TIMEOUT_MILLIS));
      }
      if (isWithdrawn) {
        throw new IOException("the worker is stopping");
      }
      http.setSocketTimeout(Timeout.of(timeout));
      return exchange(path, body);
    } catch (IOException | HttpException e) {
      close();
      throw e instanceof IOException cause ? cause : new IOException(e);
    }
  }

  /** Ends a long poll from another thread, and fails all later requests. */
  void withdraw() {
    isWithdrawn = true;
    try {
      if (tcp != null) {
        tcp.shutdownOutput();
      }
    } catch (IOException _) {
      // The socket is not connected, so no request is waiting.
    }
  }

  @Override
  public void close() {
    reusableUntil = Deadline.now();
    try {
      if (tcp != null) {
        tcp.close();
      }
    } catch (IOException _) {
      // The socket is not used again.
    }
  }

  private void connect(int timeoutMillis) throws IOException {
    close();
    boolean isTls = url.getScheme().equals("https");
    int port = url.getPort() >= 0 ? url.getPort() : isTls ? 443 : 80;
    tcp = new Socket(Proxy.NO_PROXY);
    tcp.setTcpNoDelay(true);
    tcp.connect(new InetSocketAddress(url.getHost(), port), timeoutMillis);
    http = new DefaultBHttpClientConnection(Http1Config.DEFAULT);
    if (isTls) {
      var factory = (SSLSocketFactory) SSLSocketFactory.getDefault();
      var tls = (SSLSocket) factory.createSocket(tcp, url.getHost(), port, true);
      var parameters = tls.getSSLParameters();
      parameters.setEndpointIdentificationAlgorithm("HTTPS");
      tls.setSSLParameters(parameters);
      tls.setSoTimeout(timeoutMillis);
      tls.startHandshake();
      http.bind(tls, tcp);
    } else {
      http.bind(tcp);
    }
  }

  private Response exchange(String path, byte[] body) throws IOException, HttpException {
    String target = url.getRawPath().replaceFirst("/+$", "") + path;
    var request = new BasicClassicHttpRequest("POST", HttpHost.create(url), target);
    request.setHeader("Host", url.getRawAuthority());
    request.setHeader("Authorization", "Bearer " + token);
    request.setHeader("Content-Type", ContentType.APPLICATION_JSON);
    request.setHeader("Content-Length", body.length);
    request.setEntity(new ByteArrayEntity(body, ContentType.APPLICATION_JSON));
    var context = HttpCoreContext.create();
    try (var response = new HttpRequestExecutor().execute(request, http, context)) {
      var entity = response.getEntity();
      String text = entity == null ? "" : EntityUtils.toString(entity, UTF_8);
      boolean isOpen =
          DefaultConnectionReuseStrategy.INSTANCE.keepAlive(request, response, context);
      reusableUntil = isOpen ? Deadline.after(IDLE_TIMEOUT) : Deadline.now();
      return new Response(response.getCode(), text);
    }
  }
}
