package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.support.StaticListableBeanFactory;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.modulith.events.EventExternalizationConfiguration;
import org.springframework.modulith.events.Externalized;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

@SpringBootTest(properties = {"outbox.worker.enabled=false", "events.token=test"})
@Transactional
class ExternalizedEventsTest {
  @Externalized("sales.#{region()}::#{id()}")
  record Sold(String region, Integer id) {}

  @Externalized("#{@environment.getProperty('events.token')}::fixed")
  record Configured() {}

  @Externalized
  record Unrouted() {}

  record Internal() {}

  @Autowired ApplicationEventPublisher events;
  @Autowired Outbox outbox;
  @Autowired JdbcClient jdbc;

  @Test
  void targetAndKeyFollowTheAnnotation() {
    List.of(new Sold("eu", 7), new Configured(), new Internal()).forEach(events::publishEvent);

    assertThat(written("destination, aggregate_type, aggregate_id, event_type, payload"))
        .containsExactly(
            "sales.eu sales.eu 7 Sold {\"region\":\"eu\",\"id\":7}",
            "test test fixed Configured {}");
  }

  @Test
  void eventsWithoutKeyDoNotWaitForEachOther() {
    List.of(new Unrouted(), new Unrouted(), new Sold("eu", null)).forEach(events::publishEvent);

    assertThat(written("aggregate_id")).hasSize(3).doesNotHaveDuplicates();
    assertThat(written("destination")).startsWith("outbox.ExternalizedEventsTest$Unrouted");
  }

  @Test
  void configurationBeanSelectsMapsAndRoutes() {
    var configuration =
        EventExternalizationConfiguration.externalizing()
            .select(EventExternalizationConfiguration.annotatedAsExternalized())
            .mapping(Sold.class, Sold::region)
            .headers(String.class, region -> Map.of("region", region))
            .build();

    listener(configuration, "false")
        .onApplicationEvent(new PayloadApplicationEvent<>(this, new Sold("eu", 7)));

    assertThat(written("aggregate_id, payload, headers"))
        .containsExactly("7 \"eu\" {\"region\":\"eu\"}");
  }

  @Test
  @Transactional(propagation = Propagation.NOT_SUPPORTED)
  void publishingWithoutTransactionFails() {
    assertThatThrownBy(() -> events.publishEvent(new Sold("eu", 7)))
        .hasMessageContaining("cannot enqueue Sold: no transaction is active");
  }

  @Test
  void startupFailsWhileModulithMayExternalizeToo() {
    assertThatThrownBy(() -> listener(EventExternalizationConfiguration.disabled(), "true"))
        .hasMessageContaining("externalization.enabled=false");
  }

  private ExternalizedEvents listener(
      EventExternalizationConfiguration configuration, String isModulithEnabled) {
    var beans = new StaticListableBeanFactory(Map.of("configuration", configuration));
    return new ExternalizedEvents(
        outbox,
        beans.getBeanProvider(EventExternalizationConfiguration.class),
        beans,
        new MockEnvironment()
            .withProperty("spring.modulith.events.externalization.enabled", isModulithEnabled));
  }

  /** Returns the given columns of the events that this transaction has written. */
  private List<String> written(String columns) {
    String sql =
        "SELECT concat_ws(' ', %s) FROM outbox_tasks WHERE xmin = pg_current_xact_id()::xid";
    return jdbc.sql(sql.formatted(columns) + " ORDER BY seq").query(String.class).list();
  }
}
