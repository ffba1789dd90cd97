package outbox

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
	"uuid"
)

// The database does not check these limits for a plain INSERT.
const (
	maxQueueBytes       = 128
	maxNameBytes        = 255
	maxKeyBytes         = 1024
	maxHeaders          = 64
	maxHeaderValueBytes = 4096
	maxPayloadBytes     = 16 << 20
	maxDelay            = 3650 * 24 * time.Hour
)

var headerName = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,255}$")

func (e Event) check() error {
	switch {
	case e.AggregateType == "" || e.AggregateID == "":
		return errors.New("set AggregateType and AggregateID")
	case e.IdempotencyKey != "" && e.ID != uuid.Nil():
		return errors.New("set only one of ID and IdempotencyKey")
	case e.Delay > maxDelay:
		return fmt.Errorf("the Delay is %v, but at most 3650 days are allowed", e.Delay)
	case e.MaxRetries != nil && *e.MaxRetries < 0:
		return errors.New("MaxRetries must not be negative")
	case len(e.Headers) > maxHeaders:
		return fmt.Errorf("there are %d Headers, but at most %d are allowed", len(e.Headers), maxHeaders)
	}
	for name, value := range e.Headers {
		if !headerName.MatchString(name) || strings.HasPrefix(strings.ToLower(name), "outbox-") {
			return fmt.Errorf("the header %q needs a valid HTTP name that does not start with outbox-", name)
		}
		if err := checkText("the header "+name, value, maxHeaderValueBytes); err != nil {
			return err
		}
	}
	return errors.Join(
		checkText("Queue", e.Queue, maxQueueBytes),
		checkText("AggregateType", e.AggregateType, maxNameBytes),
		checkText("AggregateID", e.AggregateID, maxKeyBytes),
		checkText("Type", e.Type, maxNameBytes),
		checkText("Destination", e.Destination, maxKeyBytes),
		checkText("ContentType", e.ContentType, maxNameBytes),
		checkText("IdempotencyKey", e.IdempotencyKey, maxKeyBytes),
	)
}

func checkText(field, text string, maxBytes int) error {
	if !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\r\n") {
		return fmt.Errorf("%s must be UTF-8 without NUL, CR or LF", field)
	}
	return checkSize(field, len(text), maxBytes)
}

func checkSize(field string, size, maxBytes int) error {
	if size > maxBytes {
		return fmt.Errorf("%s has %d bytes, but at most %d are allowed", field, size, maxBytes)
	}
	return nil
}
