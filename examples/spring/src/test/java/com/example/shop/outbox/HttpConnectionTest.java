package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A relay always sends a length, but a proxy in front of it can frame a response in other ways. */
class HttpConnectionTest {
  private static final String OK = "HTTP/1.1 200 OK\r\n";
  private static final String CHUNKED = OK + "transfer-encoding: chunked\r\n\r\n";

  @Test
  void eachFramingEndsWhereTheNextResponseBegins() throws IOException {
    String responses =
        CHUNKED
            + "a;name=value\r\n0123456789\r\n2\r\né\r\n0\r\nTrailer: 1\r\n\r\n"
            + "HTTP/1.1 103 Early Hints\r\n\r\n"
            + OK
            + "content-length: 2\r\n\r\n{}"
            + OK
            + "\r\nuntil the end";

    assertThat(bodies(responses, 3)).containsExactly("0123456789é", "{}", "until the end");
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "",
        "SSH-2.0\r\n",
        OK + "Content-Length: 3\r\n\r\n{}",
        OK + "Content-Length: -1\r\n\r\n",
        CHUNKED + "2\r\n{}\r\n",
        CHUNKED + "z\r\n"
      })
  void brokenResponsesAreNetworkErrors(String response) {
    assertThatThrownBy(() -> bodies(response, 1)).isInstanceOf(IOException.class);
  }

  private static List<String> bodies(String responses, int count) throws IOException {
    try (var server = new ServerSocket(0, 1, InetAddress.ofLiteral("127.0.0.1"));
        var connection =
            new HttpConnection(URI.create("http://127.0.0.1:" + server.getLocalPort()), "token")) {
      Thread.startVirtualThread(() -> respond(server, responses));
      var bodies = new ArrayList<String>();
      while (bodies.size() < count) {
        bodies.add(connection.post("/", new byte[0], Duration.ofSeconds(60)).body());
      }
      return bodies;
    }
  }

  private static void respond(ServerSocket server, String responses) {
    try (var socket = server.accept()) {
      socket.getOutputStream().write(responses.getBytes(UTF_8));
      socket.shutdownOutput();
      socket.getInputStream().readAllBytes();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
