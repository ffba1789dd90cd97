package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/encoding/protojson"
)

var topicName = regexp.MustCompile(`^projects/[^/]+/topics/[A-Za-z][A-Za-z0-9_.~+%-]{2,254}$`)

// parsePublishRequest enforces the limits that Google documents, which the fake ignores.
func parsePublishRequest(topic, contentType string, body []byte) (*pb.PublishRequest, error) {
	request := &pb.PublishRequest{}
	switch err := protojson.Unmarshal(body, request); {
	case err != nil:
		return nil, err
	case contentType != "application/json":
		return nil, fmt.Errorf("the content type is %q", contentType)
	case len(body) > 10_000_000:
		return nil, fmt.Errorf("the request has %d bytes", len(body))
	case !topicName.MatchString(topic) || strings.Contains(topic, "/topics/goog"):
		return nil, fmt.Errorf("the topic name %q is invalid", topic)
	case len(request.Messages) == 0 || len(request.Messages) > 1000:
		return nil, fmt.Errorf("the request has %d messages", len(request.Messages))
	}
	for _, message := range request.Messages {
		if message.OrderingKey != request.Messages[0].OrderingKey {
			return nil, errors.New("the request has several ordering keys")
		}
		if err := checkMessage(message); err != nil {
			return nil, err
		}
	}
	request.Topic = topic
	return request, nil
}

func checkMessage(message *pb.PubsubMessage) error {
	switch {
	case len(message.Data) == 0 && len(message.Attributes) == 0:
		return errors.New("a message is empty")
	case len(message.Attributes) > 100:
		return fmt.Errorf("a message has %d attributes", len(message.Attributes))
	case len(message.OrderingKey) > 1024:
		return fmt.Errorf("an ordering key has %d bytes", len(message.OrderingKey))
	}
	for name, value := range message.Attributes {
		// The exception is not among the documented limits, but Google's own publishers rely on it.
		isReserved := strings.HasPrefix(strings.ToLower(name), "goog") && !strings.HasPrefix(name, "googclient_")
		if name == "" || len(name) > 256 || isReserved {
			return fmt.Errorf("the attribute name %q is invalid", name)
		}
		if len(value) > 1024 {
			return fmt.Errorf("the attribute %q has %d bytes", name, len(value))
		}
	}
	return nil
}
