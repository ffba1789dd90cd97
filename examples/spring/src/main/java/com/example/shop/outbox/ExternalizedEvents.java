package com.example.shop.outbox;

import java.util.Objects;
import java.util.UUID;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.context.expression.BeanFactoryResolver;
import org.springframework.core.env.Environment;
import org.springframework.expression.ParserContext;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.StandardEvaluationContext;
import org.springframework.modulith.events.EventExternalizationConfiguration;
import org.springframework.modulith.events.RoutingTarget;
import org.springframework.stereotype.Component;
import org.springframework.util.StringUtils;

/**
 * Writes Spring Modulith's {@code @Externalized} events to the outbox, in the transaction that
 * publishes them. Delete this file if you do not use Modulith.
 */
@Component
class ExternalizedEvents implements ApplicationListener<ApplicationEvent> {
  private static final String MODULITH_SWITCH = "spring.modulith.events.externalization.enabled";

  private final SpelExpressionParser parser = new SpelExpressionParser();
  private final StandardEvaluationContext context = new StandardEvaluationContext();
  private final Outbox outbox;
  private final EventExternalizationConfiguration configuration;

  ExternalizedEvents(
      Outbox outbox,
      ObjectProvider<EventExternalizationConfiguration> configuration,
      BeanFactory beans,
      Environment environment) {
    if (environment.getProperty(MODULITH_SWITCH, Boolean.class, true)) {
      throw new IllegalStateException(
          "cannot write @Externalized events to the outbox, because Spring Modulith could send "
              + "them too; set " + MODULITH_SWITCH + "=false");
    }
    this.outbox = outbox;
    this.configuration = configuration.getIfAvailable(() -> defaults(beans));
    context.setBeanResolver(new BeanFactoryResolver(beans));
  }

  /** Stays on the thread of the transaction, even if the multicaster has an executor. */
  @Override
  public boolean supportsAsyncExecution() {
    return false;
  }

  @Override
  public void onApplicationEvent(ApplicationEvent published) {
    Object event =
        published instanceof PayloadApplicationEvent<?> wrapper ? wrapper.getPayload() : published;
    if (configuration.supports(event)) {
      outbox.enqueue(toMessage(event));
    }
  }

  private Message toMessage(Object event) {
    RoutingTarget routing = configuration.determineTarget(event);
    String target = evaluate(routing, routing.getTarget(), event);
    if (!StringUtils.hasText(target)) {
      throw new IllegalStateException(
          "cannot externalize %s: the target %s has no value; make it return a name"
              .formatted(event.getClass().getName(), routing.getTarget()));
    }
    String key = evaluate(routing, routing.getKey(), event);
    // Events without a key have no order, as in Kafka. A shared key would send them one by one.
    Object aggregateId = StringUtils.hasText(key) ? key : UUID.randomUUID();
    Object payload = configuration.map(event);
    Message message =
        Message.event(target, aggregateId, event.getClass().getSimpleName(), payload)
            .destination(target);
    configuration
        .getHeadersFor(payload)
        .forEach((name, value) -> message.header(name, Objects.toString(value, null)));
    return message;
  }

  /** As in Modulith, both parts are SpEL templates if either starts with an expression. */
  private String evaluate(RoutingTarget routing, String part, Object event) {
    if (part == null || !routing.hasExpression()) {
      return part;
    }
    var template = parser.parseExpression(part, ParserContext.TEMPLATE_EXPRESSION);
    return Objects.toString(template.getValue(context, event), null);
  }

  private static EventExternalizationConfiguration defaults(BeanFactory beans) {
    return EventExternalizationConfiguration.defaults(AutoConfigurationPackages.get(beans)).build();
  }
}
