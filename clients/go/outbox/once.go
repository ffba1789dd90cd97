package outbox

import (
	"context"
	"errors"
	"fmt"
	"regexp"
)

// As in the other clients, an id that is stored without a consumer's name counts for every consumer.
const insertProcessedEvent = `INSERT INTO {schema}processed_events (event_id) SELECT $1
	WHERE NOT EXISTS (SELECT 1 FROM {schema}processed_events WHERE event_id = $2)
	ON CONFLICT (event_id) DO NOTHING`

var consumerName = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,63}$`)

// Once records an event in the table processed_events, and reports whether it is new to the consumer.
// If it is, apply the event in the same transaction. A concurrent call for the same event waits for
// that transaction.
//
// The consumer is a name such as "billing". Never change it, because every event is new to another
// name. If the message has the header outbox-store, pass "STORE:ID" as eventID.
func Once(ctx context.Context, tx Tx, consumer, eventID string) (isNew bool, err error) {
	key := consumer + "/" + eventID
	var inserted int64
	switch {
	case !consumerName.MatchString(consumer):
		err = errors.New(`the consumer needs a name of up to 63 ASCII letters, digits and "_.-"`)
	case eventID == "":
		err = errors.New("its id is empty; pass the message's header outbox-id or webhook-id")
	default:
		if err = checkText("the id with the consumer's name", key, maxKeyBytes); err == nil {
			inserted, err = tx.exec(ctx, insertProcessedEvent, key, eventID)
		}
	}
	if err != nil {
		return false, fmt.Errorf("outbox: cannot record the event as processed: %w", err)
	}
	return inserted == 1, nil
}
