package outbox

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"
	"uuid"
)

const insertInto = `INSERT INTO {schema}outbox_tasks (queue, aggregate_type, aggregate_id, event_type,
	destination, content_type, priority, max_retries, headers, available_at, payload, `

// JSON is sent as text, which also works in the query modes that pgx needs behind a pooler.
// A conflict target would need the SELECT privilege.
const postgresInsert = insertInto + `payload_bytes, id) VALUES ($1, $2, $3, $4, $5, $6, $7, $8,
	$9::text::json, clock_timestamp() + $10::bigint * interval '1 millisecond', $11::text::json, $12, %s)
	ON CONFLICT DO NOTHING`

const sqliteInsert = insertInto + `id) VALUES ($1, $2, $3, $4, $5, $6, $7, $8,
	$9, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + $10, coalesce($11, $12), %s)
	ON CONFLICT (id) DO NOTHING`

// The id of an idempotency key is a hash, to whose last 48 bits each database adds its own offset.
const (
	postgresKeyID = `{schema}outbox_id_for_key($1, $13)`
	sqliteKeyID   = `$13 || printf('%012x', ($14 + coalesce(
		(SELECT seq FROM {schema}sqlite_sequence WHERE name = 'outbox_identity'), 0)) & 0xffffffffffff)`
)

func insert(ctx context.Context, tx Tx, e Event) error {
	text, data, err := encodePayload(e.Payload)
	if err := errors.Join(e.check(), err); err != nil {
		return err
	}
	var headers, delayMillis any
	if len(e.Headers) > 0 {
		encoded, _ := json.Marshal(e.Headers) // Strings cannot fail.
		headers = string(encoded)
	}
	// The database finds the duplicates of a unique job only among the rows with an available_at.
	if e.Delay > 0 || e.AggregateType == uniqueJobType {
		delayMillis = max(e.Delay, 0).Milliseconds()
	}
	args := []any{
		e.Queue, e.AggregateType, e.AggregateID, orNull(e.Type), orNull(e.Destination),
		orNull(e.ContentType), e.Priority, e.MaxRetries, headers, delayMillis, text, data,
	}
	query := postgresInsert
	if tx.isSQLite {
		query = sqliteInsert
	}
	id, idArgs := idExpression(tx, e)
	_, err = tx.exec(ctx, fmt.Sprintf(query, id), append(args, idArgs...)...)
	return err
}

func idExpression(tx Tx, e Event) (expression string, args []any) {
	switch {
	case e.ID != uuid.Nil():
		return "$13", []any{e.ID.String()}
	case e.IdempotencyKey == "":
		return "$13", []any{uuid.NewV7().String()}
	case !tx.isSQLite:
		return postgresKeyID, []any{e.IdempotencyKey}
	}
	hash := sha256.Sum256([]byte(e.Queue + "\x00" + e.IdempotencyKey))
	id := uuid.UUID(hash[:16])
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // The version 8, and the variant.
	return sqliteKeyID, []any{id.String()[:24], int64(binary.BigEndian.Uint64(id[8:]) & (1<<48 - 1))}
}

// encodePayload returns a string of JSON or binary data. The other result is nil.
func encodePayload(payload any) (text, data any, err error) {
	var encoded []byte
	switch payload := payload.(type) {
	case nil:
		return nil, nil, nil
	case []byte:
		// Drivers would send a nil slice as NULL, which makes the event a tombstone.
		return nil, append([]byte{}, payload...), checkSize("Payload", len(payload), maxPayloadBytes)
	case json.RawMessage:
		if encoded = payload; !json.Valid(encoded) || !utf8.Valid(encoded) {
			return nil, nil, errors.New("the Payload is not valid JSON; pass binary data as []byte")
		}
	default:
		if encoded, err = json.Marshal(payload); err != nil {
			return nil, nil, fmt.Errorf("cannot encode the Payload: %w", err)
		}
	}
	return string(encoded), nil, checkSize("Payload", len(encoded), maxPayloadBytes)
}

func orNull(text string) any {
	if text == "" {
		return nil
	}
	return text
}
