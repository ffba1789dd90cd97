package com.example.shop.outbox;

/** The writes of an event or a job. If they fail, their transaction cannot commit. */
@FunctionalInterface
public interface Effect<E extends Exception> {
  /** Runs in the caller's transaction. */
  void apply() throws E;
}
