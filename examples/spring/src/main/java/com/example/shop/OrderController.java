package com.example.shop;

import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

@RestController
class OrderController {
  private final Orders orders;

  OrderController(Orders orders) {
    this.orders = orders;
  }

  @PostMapping("/orders")
  long place(@RequestParam long cents) {
    return orders.place(cents);
  }

  @PostMapping("/orders/{id}/ship")
  void ship(@PathVariable long id, @RequestParam String carrier) {
    orders.ship(id, carrier);
  }
}
