package com.example.shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

@Entity
@Table(name = "orders")
class Order {
  @Id
  @GeneratedValue(strategy = GenerationType.IDENTITY)
  private Long id;

  private long cents;
  private String carrier;

  protected Order() {}

  Order(long cents) {
    this.cents = cents;
  }

  Long id() {
    return id;
  }

  void shipWith(String carrier) {
    this.carrier = carrier;
  }
}
