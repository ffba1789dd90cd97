package com.example.shop;

record OrderPlaced(long orderId, long cents) {}
