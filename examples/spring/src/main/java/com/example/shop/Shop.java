package com.example.shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

/** A shop that writes events and jobs, and also consumes and runs them. */
@SpringBootApplication
public class Shop {
  static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }
}
