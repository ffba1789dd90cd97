package com.example.shop.outbox;

/** Runs the jobs of one type. Declare it as a bean, and a worker starts for its queue. */
public interface JobHandler {
  /** Returns the name of the job queue. */
  String queue();

  /** Returns the type of the jobs that this handler runs. */
  String type();

  /**
   * Runs a job on a thread of its own, which is interrupted if the job has to stop.
   *
   * <p>Returning completes the job. An exception fails the attempt, and the job is retried, except
   * for {@link PermanentFailureException} and {@link SnoozeException}.
   */
  void handle(Job job) throws Exception;
}
