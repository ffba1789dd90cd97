package main

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"

	"outbox.invalid/clients/go/outbox"
)

// docs: begin

// DB is a *pgxpool.Pool in production, and a pgx.Tx in the tests.
type DB interface {
	Begin(ctx context.Context) (pgx.Tx, error)
}

type Order struct {
	ID         int64  `json:"id"`
	Email      string `json:"email"`
	TotalCents int64  `json:"total_cents"`
}

// placeOrder stores the order, its event and its job, or none of them.
func placeOrder(ctx context.Context, db DB, order *Order) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "INSERT INTO orders (email, total_cents) VALUES ($1, $2) RETURNING id",
			order.Email, order.TotalCents).Scan(&order.ID)
		if err != nil {
			return err
		}
		err = outbox.Enqueue(ctx, outbox.Pgx(tx), outbox.Event{
			AggregateType: "Order",
			AggregateID:   strconv.FormatInt(order.ID, 10),
			Type:          "OrderPlaced",
			Payload:       order,
		})
		if err != nil {
			return err
		}
		return outbox.EnqueueJob(ctx, outbox.Pgx(tx), outbox.JobSpec{
			Queue: "mail", Type: "send_receipt", Payload: order,
		})
	})
}

// docs: end
