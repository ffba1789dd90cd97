// Places an order with GORM, on PostgreSQL or SQLite: go run . URL|FILE ORDER [--rollback]
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"uuid"

	"gorm.io/driver/postgres"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
)

type Order struct {
	ID         string
	TotalCents int64
}

// OutboxTask has only what is written. What may be absent is a pointer: GORM writes "" for an empty string, not NULL.
type OutboxTask struct {
	ID            uuid.UUID
	AggregateType string
	AggregateID   string
	EventType     *string
	Payload       string // JSON
}

// BeforeCreate gives the event its identity, which GORM leaves at 00000000-0000-….
func (task *OutboxTask) BeforeCreate(*gorm.DB) error {
	if task.ID == uuid.Nil() {
		task.ID = uuid.NewV7()
	}
	return nil
}

// placeOrder inserts the order and tells of it, in the caller's transaction.
func placeOrder(tx *gorm.DB, orderID string, totalCents int64) (uuid.UUID, error) {
	if err := tx.Create(&Order{ID: orderID, TotalCents: totalCents}).Error; err != nil {
		return uuid.Nil(), err
	}
	task := OutboxTask{
		AggregateType: "Order",
		AggregateID:   orderID,
		EventType:     new("OrderCreated"),
		Payload:       fmt.Sprintf(`{"total_cents": %d}`, totalCents),
	}
	// Not Save: with the id of an event that is there already it overwrites that event.
	err := tx.Create(&task).Error
	return task.ID, err
}

var errRolledBack = errors.New("rolled back")

func run(place, orderID string, rollback bool) error {
	dialector := sqlite.Open(place)
	if strings.HasPrefix(place, "postgres://") {
		dialector = postgres.Open(place)
	}
	db, err := gorm.Open(dialector)
	if err != nil {
		return err
	}
	return db.Transaction(func(tx *gorm.DB) error {
		id, err := placeOrder(tx, orderID, 4200)
		if err != nil {
			return err
		}
		fmt.Println("enqueued", id)
		if rollback {
			return errRolledBack
		}
		return nil
	})
}

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: writer URL|FILE ORDER [--rollback]")
	}
	err := run(os.Args[1], os.Args[2], slices.Contains(os.Args[3:], "--rollback"))
	if errors.Is(err, errRolledBack) {
		fmt.Println("rolled back")
	} else if err != nil {
		log.Fatal(err)
	}
}
