/**
 * Writes events and jobs to the outbox, deduplicates received events, and runs jobs.
 *
 * <p>Copy this package into your application. Start reading at {@link Outbox}, {@link
 * ProcessedEvents} and {@link JobHandler}. Only {@link ExternalizedEvents} needs Spring Modulith.
 */
package com.example.shop.outbox;
