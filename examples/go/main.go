// Shop places orders, consumes their events and runs their jobs. See README.md.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	sinkToken, sinkErr := readToken("sink-token")
	workerToken, workerErr := readToken("worker-tokens")
	if err := errors.Join(sinkErr, workerErr); err != nil {
		return err
	}
	relayURL := cmp.Or(os.Getenv("RELAY_URL"), "http://127.0.0.1:9466")
	pool, err := pgxpool.New(context.Background(), os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()

	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"))
	if err != nil {
		return err
	}
	slog.Info("listening", "address", listener.Addr())
	routes := http.NewServeMux()
	routes.Handle("POST /orders", postOrder(pool))
	routes.Handle("POST /events", receiveEvent(pool, sinkToken))
	server := &http.Server{Handler: http.MaxBytesHandler(routes, 1<<20), ReadTimeout: 10 * time.Second}

	// docs: begin
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the process at once.
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return runWorker(ctx, relayURL, workerToken) })
	group.Go(func() error { return serve(ctx, server, listener) })
	return group.Wait()
	// docs: end
}

// serve returns when ctx has ended and the open requests have finished.
func serve(ctx context.Context, server *http.Server, listener net.Listener) error {
	failure := make(chan error, 1)
	go func() { failure <- server.Serve(listener) }()
	select {
	case err := <-failure:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.WithoutCancel(ctx))
	}
}

func postOrder(db DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var order Order
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := placeOrder(r.Context(), db, &order); err != nil {
			slog.Error("cannot place an order", "cause", err)
			http.Error(w, "cannot place the order", http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(order)
	}
}

func readToken(path string) (string, error) {
	text, err := os.ReadFile(path)
	if token := strings.TrimSpace(string(text)); token != "" {
		return token, nil
	}
	return "", fmt.Errorf("cannot read a token from %s: %w; create it as README.md shows",
		path, cmp.Or(err, errors.New("the file is empty")))
}
