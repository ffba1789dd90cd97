package main

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"log/slog"
	"net/http"

	"github.com/jackc/pgx/v5"

	"outbox.invalid/clients/go/outbox"
)

// docs: begin

// receiveEvent answers the relay's HTTP sink. After any status but 2xx, the relay retries the event.
func receiveEvent(db DB, token string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+token)) != 1 {
			http.Error(w, "wrong token", http.StatusUnauthorized)
			return
		}
		if r.Header.Get("outbox-event-type") != "OrderPlaced" {
			return
		}
		var order Order
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := charge(r.Context(), db, r.Header.Get("webhook-id"), order); err != nil {
			slog.Error("cannot charge an order", "order", order.ID, "cause", err)
			http.Error(w, "cannot charge the order", http.StatusInternalServerError)
		}
	}
}

// charge takes effect once, however often the event arrives.
func charge(ctx context.Context, db DB, eventID string, order Order) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		isNew, err := outbox.Once(ctx, outbox.Pgx(tx), "billing", eventID)
		if err != nil {
			return err
		}
		slog.Info("received an order", "order", order.ID, "new", isNew)
		if !isNew {
			return nil
		}
		_, err = tx.Exec(ctx, `INSERT INTO balances (email, cents) VALUES ($1, $2)
			ON CONFLICT (email) DO UPDATE SET cents = balances.cents + excluded.cents`,
			order.Email, order.TotalCents)
		return err
	})
}

// docs: end
