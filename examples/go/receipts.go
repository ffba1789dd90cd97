package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"outbox.invalid/clients/go/outbox"
)

// docs: begin

// runWorker returns when ctx has ended and the running jobs have finished.
func runWorker(ctx context.Context, relayURL, token string) error {
	return outbox.Worker{
		URL:         relayURL,
		Token:       token,
		Queue:       "mail",
		Handlers:    map[string]outbox.Handler{"send_receipt": sendReceipt},
		Concurrency: 10,
		Timeout:     time.Minute,
	}.Run(ctx)
}

func sendReceipt(ctx context.Context, job *outbox.Job) error {
	var order Order
	if err := json.Unmarshal(job.Payload, &order); err != nil {
		return outbox.Permanent(err)
	}
	// Call your mail provider here, with job.ID as its idempotency key.
	slog.InfoContext(ctx, "sent a receipt", "to", order.Email)
	return nil
}

// docs: end
