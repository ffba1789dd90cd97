package main

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// behavior is what a test can change about the server.
type behavior struct {
	// Token is the only valid access token or key id. If it is empty, requests must have no credentials.
	Token string
	// TokenFault makes the token server "reject" requests or "hang".
	TokenFault string
	// PublishStatus and ReadStatus name the error for those requests, such as NOT_FOUND.
	PublishStatus, ReadStatus string
	// Reason goes into the details of every error.
	Reason string
	// BareCode is an HTTP status for all requests, whose responses then contain an empty object.
	BareCode int
	// LostResponses is the number of requests whose connection closes after the message was stored.
	LostResponses int
}

// gateway translates the REST methods that the sink uses, because the fake serves only gRPC.
type gateway struct {
	fake *pstest.GServer

	sync.Mutex
	behavior behavior
	// violations lists the requests that broke a documented rule.
	violations []string
}

var httpCodes = map[codes.Code]int{
	codes.InvalidArgument:    400,
	codes.FailedPrecondition: 400,
	codes.Unauthenticated:    401,
	codes.PermissionDenied:   403,
	codes.NotFound:           404,
	codes.Aborted:            409,
	codes.ResourceExhausted:  429,
	codes.Canceled:           499,
	codes.Unavailable:        503,
	codes.DeadlineExceeded:   504,
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	g.Lock()
	defer g.Unlock()
	name := strings.TrimPrefix(r.URL.Path, "/v1/")
	topic, isPublish := strings.CutSuffix(name, ":publish")
	var response proto.Message
	switch {
	case g.behavior.BareCode != 0:
		respond(w, g.behavior.BareCode, object{})
		return
	case credential(r) != g.behavior.Token:
		err = status.Error(codes.Unauthenticated, "the credentials are invalid")
	case r.Method == http.MethodPost && isPublish:
		response, err = g.publish(r, topic, body)
	case r.Method == http.MethodGet:
		response, err = g.read(r, name)
	default:
		err = status.Error(codes.Unimplemented, "unknown method")
	}
	if err == nil {
		respond(w, http.StatusOK, json.RawMessage(must(protojson.Marshal(response))))
		return
	}
	failure := status.Convert(err)
	httpCode := cmp.Or(httpCodes[failure.Code()], http.StatusInternalServerError)
	respond(w, httpCode, object{"error": object{
		"code":    httpCode,
		"status":  code.Code(failure.Code()).String(),
		"message": failure.Message(),
		"details": []object{{"@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": g.behavior.Reason}},
	}})
}

func (g *gateway) publish(r *http.Request, topic string, body []byte) (proto.Message, error) {
	request, err := parsePublishRequest(topic, r.Header.Get("Content-Type"), body)
	if err != nil {
		g.violations = append(g.violations, err.Error())
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if g.behavior.PublishStatus != "" {
		return nil, injected(g.behavior.PublishStatus)
	}
	response, err := g.fake.Publish(r.Context(), request)
	if g.behavior.LostResponses > 0 {
		g.behavior.LostResponses--
		panic(http.ErrAbortHandler)
	}
	return response, err
}

func (g *gateway) read(r *http.Request, name string) (proto.Message, error) {
	if g.behavior.ReadStatus != "" {
		return nil, injected(g.behavior.ReadStatus)
	}
	size, _ := strconv.Atoi(r.FormValue("pageSize"))
	if project, ok := strings.CutSuffix(name, "/topics"); ok {
		return g.fake.ListTopics(r.Context(), &pb.ListTopicsRequest{Project: project, PageSize: int32(size)})
	}
	if topic, ok := strings.CutSuffix(name, "/subscriptions"); ok {
		request := &pb.ListTopicSubscriptionsRequest{Topic: topic, PageSize: int32(size)}
		return g.fake.ListTopicSubscriptions(r.Context(), request)
	}
	if strings.Contains(name, "/subscriptions/") {
		return g.fake.GetSubscription(r.Context(), &pb.GetSubscriptionRequest{Subscription: name})
	}
	return g.fake.GetTopic(r.Context(), &pb.GetTopicRequest{Topic: name})
}

func injected(name string) error {
	return status.Error(codes.Code(code.Code_value[name]), "injected\nby the test.")
}

type object = map[string]any

func respond(w http.ResponseWriter, httpCode int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpCode)
	// The client may have disconnected.
	_ = json.NewEncoder(w).Encode(body)
}
