package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.Proxy;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/**
 * One thread's HTTP/1.1 connection. It uses no proxy and follows no redirect.
 *
 * <p>The JDK's clients can end a long poll only by discarding its response. Jobs in that response
 * would wait for their leases to expire, and come closer to being treated as poison jobs. This
 * class closes only its sending half, so the relay stops waiting and the response still arrives.
 */
final class HttpConnection implements AutoCloseable {
  record Response(int status, String body) {}

  private static final Pattern STATUS_LINE = Pattern.compile("HTTP/1\\.[01] (\\d{3}).*");
  private static final int CONNECT_TIMEOUT_MILLIS = 10_000;

  /** A firewall may silently drop an idle connection, and the next request would time out. */
  private static final Duration IDLE_TIMEOUT = Duration.ofSeconds(4);

  private final URI url;
  private final String token;
  private volatile Socket tcp;
  private volatile boolean isWithdrawn;
  private Socket socket;
  private InputStream input;
  private Deadline reusableUntil = Deadline.now();

  HttpConnection(URI url, String token) {
    this.url = URI.create(url.toASCIIString());
    this.token = token;
  }

  /** Sends JSON to a path below the URL. */
  Response post(String path, byte[] body, Duration timeout) throws IOException {
    int timeoutMillis = Math.toIntExact(timeout.toMillis());
    try {
      if (reusableUntil.hasPassed()) {
        connect(Math.min(timeoutMillis, CONNECT_TIMEOUT_MILLIS));
      }
      if (isWithdrawn) {
        throw new IOException("the worker is stopping");
      }
      socket.setSoTimeout(timeoutMillis);
      send(path, body);
      return receive();
    } catch (IOException e) {
      close();
      throw e;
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
    socket = tcp = new Socket(Proxy.NO_PROXY);
    tcp.setTcpNoDelay(true);
    tcp.connect(new InetSocketAddress(url.getHost(), port), timeoutMillis);
    if (isTls) {
      var factory = (SSLSocketFactory) SSLSocketFactory.getDefault();
      var tls = (SSLSocket) factory.createSocket(tcp, url.getHost(), port, true);
      var parameters = tls.getSSLParameters();
      parameters.setEndpointIdentificationAlgorithm("HTTPS");
      tls.setSSLParameters(parameters);
      socket = tls;
    }
    input = new BufferedInputStream(socket.getInputStream());
  }

  private void send(String path, byte[] body) throws IOException {
    String head =
        String.join(
            "\r\n",
            "POST " + url.getRawPath().replaceFirst("/+$", "") + path + " HTTP/1.1",
            "Host: " + url.getRawAuthority(),
            "Authorization: Bearer " + token,
            "Content-Type: application/json",
            "Content-Length: " + body.length,
            "\r\n");
    var request = new ByteArrayOutputStream();
    request.write(head.getBytes(ISO_8859_1));
    request.write(body);
    request.writeTo(socket.getOutputStream());
  }

  private Response receive() throws IOException {
    var statusLine = STATUS_LINE.matcher(readLine());
    if (!statusLine.matches()) {
      throw new ProtocolException("the response is not HTTP/1.1");
    }
    int status = Integer.parseInt(statusLine.group(1));
    Map<String, String> headers = readHeaders();
    if (status < 200) {
      return receive();
    }
    boolean isLast = "close".equalsIgnoreCase(headers.get("Connection"));
    var body = new ByteArrayOutputStream();
    if ("chunked".equalsIgnoreCase(headers.get("Transfer-Encoding"))) {
      while (readInto(body, readLine().split(";", 2)[0], 16) > 0) {
        readLine();
      }
      readHeaders();
    } else if (headers.containsKey("Content-Length")) {
      readInto(body, headers.get("Content-Length"), 10);
    } else {
      input.transferTo(body);
      isLast = true;
    }
    reusableUntil = isLast ? Deadline.now() : Deadline.after(IDLE_TIMEOUT);
    return new Response(status, body.toString(UTF_8));
  }

  private Map<String, String> readHeaders() throws IOException {
    var headers = new TreeMap<String, String>(String.CASE_INSENSITIVE_ORDER);
    for (String line = readLine(); !line.isEmpty(); line = readLine()) {
      String[] parts = line.split(":", 2);
      headers.put(parts[0], parts[parts.length - 1].strip());
    }
    return headers;
  }

  private int readInto(ByteArrayOutputStream body, String length, int radix) throws IOException {
    try {
      int count = Integer.parseInt(length.strip(), radix);
      byte[] bytes = input.readNBytes(count);
      if (bytes.length < count) {
        throw new EOFException("the connection was closed during the response");
      }
      body.write(bytes);
      return count;
    } catch (IllegalArgumentException _) {
      throw new ProtocolException("the response has an invalid length");
    }
  }

  private String readLine() throws IOException {
    var line = new StringBuilder();
    for (int next = input.read(); next != '\n'; next = input.read()) {
      if (next < 0) {
        throw new EOFException("the connection was closed");
      }
      line.append((char) next);
    }
    return line.toString().strip();
  }
}
