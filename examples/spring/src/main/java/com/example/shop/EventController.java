package com.example.shop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import tools.jackson.databind.json.JsonMapper;

// docs: begin
@RestController
class EventController {
  private final Revenue revenue;
  private final JsonMapper json;
  private final byte[] expected;

  EventController(Revenue revenue, JsonMapper json, @Value("${events.token}") String token) {
    this.revenue = revenue;
    this.json = json;
    this.expected = ("Bearer " + token).getBytes(UTF_8);
  }

  @PostMapping("/events")
  void receive(
      @RequestHeader(name = "Authorization", defaultValue = "") String authorization,
      @RequestHeader("webhook-id") String id,
      @RequestHeader(name = "outbox-event-type", defaultValue = "") String type,
      @RequestBody(required = false) byte[] body) {
    if (!MessageDigest.isEqual(expected, authorization.getBytes(UTF_8))) {
      throw new ResponseStatusException(HttpStatus.UNAUTHORIZED);
    }
    // Other types get a 200 too, or they would hold up their aggregate's later events.
    if (type.equals("OrderPlaced")) {
      revenue.add(id, json.readValue(body, OrderPlaced.class));
    }
  }
}
// docs: end
