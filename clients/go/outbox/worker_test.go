package outbox

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
)

// The scenarios in clients/tests cover the rest of the worker.

func TestAnInvalidWorkerFailsWithoutShowingASecret(t *testing.T) {
	const url = "http://127.0.0.1:9466"
	handlers := map[string]Handler{"a": nil}
	for _, test := range []struct {
		worker Worker
		want   string
	}{
		{Worker{URL: url, Token: "secret", Queue: "mail"}, "set Queue and Handlers"},
		{Worker{URL: url, Token: "secret", Queue: "mail", Handlers: handlers, Grace: -1}, "negative"},
		{Worker{URL: "127.0.0.1:9466", Token: "secret", Queue: "mail", Handlers: handlers}, "set URL"},
		{Worker{URL: "http://a:secret@127.0.0.1", Token: "a", Queue: "mail", Handlers: handlers}, "set URL"},
		{Worker{URL: url, Token: "secret\nsecret", Queue: "mail", Handlers: handlers}, "set Token"},
		{Worker{URL: url, Queue: "mail", Handlers: handlers}, "set Token"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // A worker that passes the checks sends no request.
		err := test.worker.Run(ctx)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("the error is %v, want %q", err, test.want)
		}
	}
}

func TestAnErrorWhoseMethodsPanicFailsOnlyItsJob(t *testing.T) {
	typedNil := func(context.Context, *Job) error { return (*os.PathError)(nil) }
	r := runner{Worker: Worker{Handlers: map[string]Handler{"a": typedNil}}}
	outcome := r.execute(t.Context(), &Job{Type: "a"}, new(sync.WaitGroup), slog.Default())
	if outcome.action != "nack" || !strings.HasPrefix(*outcome.Error, "panic: ") {
		t.Errorf("the outcome is %+v, want a nack for the panic", outcome)
	}
}

func TestADeepPayloadAndItsNeighborAreUnchanged(t *testing.T) {
	deep := strings.Repeat(`["\"]",`, 20_000) + "1" + strings.Repeat("]", 20_000)
	const flat = `{"a": ["\\", "[["]}`
	var response struct{ Jobs []*claimedJob }
	body := `{"jobs": [{"headers": {}, "payload": ` + deep + `}, {"payload": ` + flat + `}]}`
	if err := json.Unmarshal(hideDeepPayloads([]byte(body)), &response); err != nil {
		t.Fatal(err)
	}
	if string(response.Jobs[0].DeepPayload) != deep || string(response.Jobs[1].Payload) != flat {
		t.Error("a payload has changed")
	}
}
