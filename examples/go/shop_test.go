package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"outbox.invalid/clients/go/outbox"
)

// docs: begin

// begin returns a transaction that never commits.
func begin(t *testing.T) pgx.Tx {
	conn, err := pgx.Connect(t.Context(), os.Getenv("DATABASE_URL"))
	must(t, err)
	t.Cleanup(func() { conn.Close(context.Background()) })
	tx, err := conn.Begin(t.Context())
	must(t, err)
	return tx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAnOrderIsChargedOnceAndGetsAReceipt(t *testing.T) {
	ctx, tx := t.Context(), begin(t)
	order := Order{Email: "test@example.org", TotalCents: 4200}
	must(t, placeOrder(ctx, tx, &order))

	var eventID string
	var published Order
	must(t, tx.QueryRow(ctx,
		"SELECT id, payload FROM outbox_tasks WHERE event_type = 'OrderPlaced' AND aggregate_id = $1",
		strconv.FormatInt(order.ID, 10)).Scan(&eventID, &published))
	for range 2 {
		must(t, charge(ctx, tx, eventID, published))
	}
	var cents int64
	must(t, tx.QueryRow(ctx, "SELECT cents FROM balances WHERE email = $1", order.Email).Scan(&cents))
	if cents != 4200 {
		t.Errorf("the balance is %d, want 4200", cents)
	}

	var job outbox.Job
	must(t, tx.QueryRow(ctx,
		"SELECT id, payload FROM outbox_tasks WHERE event_type = 'send_receipt' AND payload->>'id' = $1",
		strconv.FormatInt(order.ID, 10)).Scan(&job.ID, &job.Payload))
	must(t, sendReceipt(ctx, &job))
}

// docs: end

func TestAnEventWithAWrongTokenIsRejected(t *testing.T) {
	request := httptest.NewRequest("POST", "/events", strings.NewReader("{}"))
	request.Header.Set("Authorization", "Bearer wrong")
	response := httptest.NewRecorder()
	receiveEvent(begin(t), "right")(response, request)
	if response.Code != http.StatusUnauthorized {
		t.Errorf("the status is %d, want 401", response.Code)
	}
}
