package outbox

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http/httptrace"
	"net/url"
	"time"
)

const (
	claimWait       = 30 * time.Second
	maxJobsPerClaim = 100
)

// claimedJob adds the fields that only the worker needs.
type claimedJob struct {
	Job
	Token              string  `json:"token"`
	LeaseSeconds       float64 `json:"lease_seconds"`
	LeaseOffsetSeconds float64 `json:"lease_offset_seconds"`
	DeepPayload        []byte  `json:"deep_payload"` // See hideDeepPayloads.

	lease    time.Duration
	leasedAt time.Time
}

// claim waits for up to count jobs.
func (r *runner) claim(count int) ([]*claimedJob, error) {
	// If a shutdown cancelled the request, jobs that are on their way would wait for their leases to
	// expire. Closing only the sending side ends the long poll, and lets a response arrive.
	keepOpen := func() bool { return false }
	defer func() { keepOpen() }()
	ctx := httptrace.WithClientTrace(r.requests, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		keepOpen()
		keepOpen = context.AfterFunc(r.claims, func() { closeWrite(info.Conn) })
	}})

	fields := map[string]any{"worker": r.Name, "max": count, "wait_seconds": claimWait.Seconds()}
	if r.Lease != 0 {
		fields["lease_seconds"] = r.Lease.Seconds()
	}
	var response struct{ Jobs []*claimedJob }
	sentAt := time.Now()
	err := r.api.post(ctx, "/v1/queues/"+url.PathEscape(r.Queue)+"/claim", fields, claimWait+requestTimeout,
		func(body []byte) bool {
			return json.Unmarshal(hideDeepPayloads(body), &response) == nil && response.Jobs != nil
		})
	if err != nil {
		return nil, err
	}
	for _, job := range response.Jobs {
		job.token, job.lease = job.Token, seconds(job.LeaseSeconds)
		// The response may be old, for example if this process was suspended.
		job.leasedAt = sentAt.Add(min(seconds(job.LeaseOffsetSeconds), time.Since(sentAt)))
		if job.DeepPayload != nil {
			job.Payload = job.DeepPayload
		}
	}
	return response.Jobs, nil
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func closeWrite(conn net.Conn) {
	if encrypted, ok := conn.(*tls.Conn); ok {
		conn = encrypted.NetConn()
	}
	_ = conn.(*net.TCPConn).CloseWrite() // It fails only if the connection has ended.
}

// hideDeepPayloads moves each deeply nested payload of a claim's response into a Base64 string.
// Otherwise encoding/json would reject the whole response, and with it the other jobs.
func hideDeepPayloads(body []byte) []byte {
	const jobDepth, maxDepth = 3, 1000
	var result []byte
	var depth, deepest, start, copied int
	inString := false
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '[' || c == '{':
			if depth == jobDepth {
				start, deepest = i, 0
			}
			depth++
			deepest = max(deepest, depth)
		case c == ']' || c == '}':
			if depth--; depth == jobDepth && deepest > maxDepth {
				result = fmt.Appendf(result, `%snull,"deep_payload":"%s"`,
					body[copied:start], base64.StdEncoding.EncodeToString(body[start:i+1]))
				copied = i + 1
			}
		}
	}
	return append(result, body[copied:]...)
}
