package outbox

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const requestTimeout = 10 * time.Second

// api is a client for the relay's worker API.
type api struct {
	url, token string
	// Without an http.Client and a Proxy, the token goes to no redirect target or proxy.
	transport   *http.Transport
	hasAnswered atomic.Bool
}

// rejectedError means that repeating the request cannot help.
type rejectedError struct{ error }

func newAPI(address, token string, connections int) (*api, error) {
	// These errors omit the values, which may be secret.
	parsed, err := url.Parse(address)
	if err != nil || parsed.Scheme != "http" && parsed.Scheme != "https" || parsed.Host == "" ||
		strings.ContainsAny(address, "@?#") {
		return nil, errors.New("set URL to an address like http://127.0.0.1:9466, without credentials or a query")
	}
	token = strings.TrimSpace(token)
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errors.New("set Token to one line of the relay's workers.token_file")
	}
	// A firewall may drop a connection silently. Probes detect that during a long poll, and idle
	// connections are closed early.
	probes := net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 3 * time.Second, Count: 3}
	return &api{url: strings.TrimRight(address, "/"), token: token, transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: requestTimeout, KeepAliveConfig: probes}).DialContext,
		TLSHandshakeTimeout: requestTimeout,
		IdleConnTimeout:     4 * time.Second,
		MaxIdleConnsPerHost: connections,
	}}, nil
}

// send returns the job's status: "ok", "busy", "lost" or "cancelled".
func (a *api) send(ctx context.Context, job *Job, item report, timeout time.Duration) (string, error) {
	item.Token = job.token
	var response struct{ Results []struct{ Status string } }
	err := a.post(ctx, "/v1/jobs/"+item.action, map[string]any{"jobs": []report{item}}, timeout,
		func(body []byte) bool { return json.Unmarshal(body, &response) == nil && len(response.Results) == 1 })
	if err != nil {
		return "", err
	}
	return response.Results[0].Status, nil
}

// post passes a successful response to decode, which reports whether it has the relay's format.
func (a *api) post(ctx context.Context, path string, fields any, timeout time.Duration, decode func([]byte) bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	status, body, err := a.roundTrip(ctx, path, fields)
	if err != nil {
		a.transport.CloseIdleConnections() // They may be dead too.
		return fmt.Errorf("POST %s%s failed: %w", a.url, path, err)
	}
	if status == http.StatusOK && decode(body) {
		a.hasAnswered.Store(true)
		return nil
	}
	// Code has no other use than to exclude gateways whose errors have a numeric code.
	var response struct {
		Error struct{ Code, Message string }
	}
	isFromRelay := json.Unmarshal(body, &response) == nil && response.Error.Message != ""
	err = fmt.Errorf("POST %s%s returned HTTP %d", a.url, path, status)
	if isFromRelay {
		err = fmt.Errorf("%w (%s)", err, strings.ReplaceAll(response.Error.Message, a.token, "[token]"))
	}
	fix := "check that URL is the address of the relay's worker API; redirects are not followed"
	switch {
	case status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests:
		return err
	case !isFromRelay && a.hasAnswered.Load():
		return err // The URL has proved to be right, so a proxy has lost its route to the relay.
	case status == http.StatusBadRequest && isFromRelay:
		fix = "check the fields of the Worker"
	case status == http.StatusUnauthorized:
		fix = "set Token to a line of the relay's workers.token_file"
	case status == http.StatusNotFound:
		fix = "check URL, and set workers = true for the queue in the relay's configuration"
	}
	return rejectedError{fmt.Errorf("%w; %s", err, fix)}
}

func (a *api) roundTrip(ctx context.Context, path string, fields any) (status int, body []byte, err error) {
	if body, err = json.Marshal(fields); err != nil {
		return 0, nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := a.transport.RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}
