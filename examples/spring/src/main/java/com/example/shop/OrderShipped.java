package com.example.shop;

import org.springframework.modulith.events.Externalized;

// docs: begin
@Externalized("orders::#{orderId()}")
record OrderShipped(long orderId, String carrier) {}
// docs: end
