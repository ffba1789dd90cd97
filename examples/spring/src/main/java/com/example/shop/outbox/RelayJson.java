package com.example.shop.outbox;

import java.util.ArrayList;
import java.util.List;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.TokenStreamFactory;
import tools.jackson.core.exc.StreamReadException;
import tools.jackson.core.json.JsonFactory;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.node.ObjectNode;

/** The JSON of the worker API, which the settings of the application's mapper must not affect. */
final class RelayJson {
  // Without limits here, an extreme payload fails only its own job, when the handler decodes it.
  static final JsonMapper MAPPER =
      JsonMapper.builder(
              JsonFactory.builder()
                  .disable(TokenStreamFactory.Feature.CANONICALIZE_PROPERTY_NAMES)
                  .streamReadConstraints(
                      StreamReadConstraints.builder()
                          .maxNestingDepth(Integer.MAX_VALUE)
                          .maxNumberLength(Integer.MAX_VALUE)
                          .maxNameLength(Integer.MAX_VALUE)
                          .maxStringLength(Integer.MAX_VALUE)
                          .build())
                  .build())
          .propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
          .disable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
          .build();

  private RelayJson() {}

  /** Reads the response to a claim. Payloads stay text, so that no number is rounded. */
  static List<Job.Fields> readJobs(String response) {
    try (JsonParser parser = MAPPER.createParser(response.toCharArray())) {
      parser.nextToken();
      while (parser.nextName() != null) {
        if (parser.nextToken() == JsonToken.START_ARRAY && parser.currentName().equals("jobs")) {
          var jobs = new ArrayList<Job.Fields>();
          while (parser.nextToken() == JsonToken.START_OBJECT) {
            jobs.add(readJob(parser, response));
          }
          return jobs;
        }
        parser.skipChildren();
      }
      throw new StreamReadException(parser, "the response has no jobs");
    }
  }

  private static Job.Fields readJob(JsonParser parser, String response) {
    ObjectNode job = MAPPER.createObjectNode();
    for (String name = parser.nextName(); name != null; name = parser.nextName()) {
      if (parser.nextToken() != JsonToken.VALUE_NULL && name.equals("payload")) {
        int start = (int) parser.currentTokenLocation().getCharOffset();
        parser.skipChildren().finishToken();
        job.put(name, response.substring(start, (int) parser.currentLocation().getCharOffset()));
      } else {
        job.set(name, MAPPER.readTree(parser));
      }
    }
    return MAPPER.treeToValue(job, Job.Fields.class);
  }
}
