package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	pubsub "cloud.google.com/go/pubsub/v2/apiv1"
	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
)

type topicSpec struct {
	Name string
	// Ordered has one entry per subscription, which is whether it has message ordering.
	Ordered []bool
	Policy  *pb.MessageStoragePolicy
}

func (t topicSpec) subscription(index int) string {
	return fmt.Sprintf("%s-%d", strings.Replace(t.Name, "/topics/", "/subscriptions/", 1), index)
}

// controlAPI serves the tests' requests, and access tokens.
func controlAPI(g *gateway, subscriber *pubsub.SubscriptionAdminClient) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /token", g.issueToken)
	mux.HandleFunc("GET /computeMetadata/v1/instance/service-accounts/default/token", g.issueToken)
	mux.Handle("POST /behavior", command(g, func(_ context.Context, next behavior) (any, error) {
		g.behavior = next
		return nil, nil
	}))
	mux.Handle("POST /create", command(g, func(ctx context.Context, topic topicSpec) (any, error) {
		_, err := g.fake.CreateTopic(ctx, &pb.Topic{Name: topic.Name, MessageStoragePolicy: topic.Policy})
		for i := 0; err == nil && i < len(topic.Ordered); i++ {
			_, err = subscriber.CreateSubscription(ctx, &pb.Subscription{
				Name:                  topic.subscription(i),
				Topic:                 topic.Name,
				EnableMessageOrdering: topic.Ordered[i],
				AckDeadlineSeconds:    600,
			})
		}
		return nil, err
	}))
	mux.Handle("POST /pull", command(g, func(ctx context.Context, topic topicSpec) (any, error) {
		if len(g.violations) > 0 {
			return nil, fmt.Errorf("the sink sent invalid requests: %q", g.violations)
		}
		return pullAll(ctx, subscriber, topic.subscription(0))
	}))
	return mux
}

// command locks the gateway while run executes, so that no message reaches a topic before its subscriptions exist.
func command[T any](g *gateway, run func(context.Context, T) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var argument T
		decoder := json.NewDecoder(r.Body)
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&argument); err != nil {
			respond(w, http.StatusBadRequest, err.Error())
			return
		}
		g.Lock()
		defer g.Unlock()
		if result, err := run(r.Context(), argument); err != nil {
			respond(w, http.StatusInternalServerError, err.Error())
		} else {
			respond(w, http.StatusOK, result)
		}
	}
}

// pullAll receives and acknowledges all messages with Google's client. The result has the format of the scripts
// in tests/consume.
func pullAll(ctx context.Context, subscriber *pubsub.SubscriptionAdminClient, name string) ([]object, error) {
	messages := []object{}
	for {
		response, err := subscriber.Pull(ctx, &pb.PullRequest{Subscription: name, MaxMessages: 1000})
		if err != nil || len(response.ReceivedMessages) == 0 {
			return messages, err
		}
		acks := &pb.AcknowledgeRequest{Subscription: name}
		for _, received := range response.ReceivedMessages {
			message := received.Message
			entry := object{"position": message.MessageId, "headers": object{}}
			if message.Attributes != nil {
				entry["headers"] = message.Attributes
			}
			if message.OrderingKey != "" {
				entry["key"] = message.OrderingKey
			}
			if len(message.Data) > 0 || message.Attributes["outbox-encoding"] != "tombstone" {
				entry["body"] = base64.StdEncoding.EncodeToString(message.Data)
			}
			messages = append(messages, entry)
			acks.AckIds = append(acks.AckIds, received.AckId)
		}
		if err := subscriber.Acknowledge(ctx, acks); err != nil {
			return nil, err
		}
	}
}
