package com.example.shop;

import com.example.shop.outbox.Message;
import com.example.shop.outbox.Outbox;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

@Service
class Orders {
  private final OrderRepository repository;
  private final Outbox outbox;
  private final ApplicationEventPublisher events;

  Orders(OrderRepository repository, Outbox outbox, ApplicationEventPublisher events) {
    this.repository = repository;
    this.outbox = outbox;
    this.events = events;
  }

  // docs: begin
  @Transactional
  long place(long cents) {
    long id = repository.save(new Order(cents)).id();
    outbox.enqueue(Message.event("orders", id, "OrderPlaced", new OrderPlaced(id, cents)));
    outbox.enqueue(Message.job("invoices", "write-invoice", new WriteInvoice.Payload(id)));
    return id;
  }
  // docs: end

  @Transactional
  void ship(long id, String carrier) {
    repository.findById(id).orElseThrow().shipWith(carrier);
    events.publishEvent(new OrderShipped(id, carrier));
  }
}
