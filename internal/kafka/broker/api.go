package broker

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

//go:generate go test -run TestShapesAreUpToDate -write-shapes

// Handler answers one request on the connection's writer goroutine. It may wait, bounded by ctx and
// by the request's own timeout. It returns nil, nil when the request gets no answer, and an error
// only to close the connection.
type Handler func(b *Broker, ctx context.Context, rc *request.Context, req kmsg.Request) (kmsg.Response, error)

// Starter is the first stage of an API whose requests must take effect in order. It runs on the
// connection's reader goroutine, and may wait only for capacity. It returns the second stage.
type Starter func(c *conn, ctx context.Context, rc *request.Context, req kmsg.Request) (completeFunc, error)

// completeFunc is the second stage of a request that a Starter has begun. Its results are those of a Handler.
type completeFunc = func(ctx context.Context) (kmsg.Response, error)

// api is one of Kafka's APIs as this broker serves it. The file named by its key has the code that is specific to the
// API, and calls serve.
type api struct {
	key int16
	// min and max are the versions that are accepted; another version closes the connection, as in
	// Kafka. They are never taken from kmsg, which knows versions that are not released and decodes
	// some that Kafka has removed. Minimums matter to clients too: librdkafka 2.0.2 wants an exact
	// overlap.
	min, max int16
	// advertiseFromZero says that ApiVersions names 0 as the minimum instead of min.
	advertiseFromZero bool

	// access lists the permissions that the API requires. It is the value free if the API requires none. An API whose
	// access is nil is rejected while ACLs are enabled. Further permissions are described in the comment of the API's
	// file.
	access []need
	// audit lists the events that the handler writes to the audit log (audit.go), or says why it writes none. The tags
	// of package adminapi have declarations of their own.
	audit audit.Declaration

	// Either handle or start is set. An API with start also needs handle if other nodes forward its requests.
	handle Handler
	start  Starter
	// quick says that the answer waits for nothing, so that internal/kafka/server needs no other
	// goroutine for it. nil means that it may wait.
	quick func(rc *request.Context, req kmsg.Request) bool

	// forwarded says that nodes send this API's requests to each other on behalf of clients (peer.go).
	forwarded bool
	// inFrame says that a decoded request refers to its frame instead of copying it. The frame's memory is already
	// counted by internal/kafka/server.
	inFrame bool

	// request and answer are the shapes against which messages are checked before they are decoded. serve takes them
	// from shapes_generated.go. answer is nil unless the API is forwarded.
	request, answer *wire.Shape
}

// administers says whether the API creates, alters or deletes something.
func (a *api) administers() bool {
	return slices.ContainsFunc(a.access, func(n need) bool {
		return n.op == auth.Create || n.op == auth.Alter || n.op == auth.AlterConfigs || n.op == auth.Delete
	})
}

// keyLimit is above every key that is served.
const keyLimit = 128

// apis holds the APIs that are served, by key.
var apis [keyLimit]*api

// serve adds an API. It is called by the init function of the API's file.
func serve(a api) {
	if apis[a.key] != nil {
		panic(fmt.Sprintf("broker: API %d is served twice", a.key))
	}

	a.request = requestShapes[a.key]
	a.answer = answerShapes[a.key]
	apis[a.key] = &a
}

// served lists the APIs by ascending key.
func served() iter.Seq[*api] {
	return func(yield func(*api) bool) {
		for _, a := range apis {
			if a == nil {
				continue
			}
			if !yield(a) {
				return
			}
		}
	}
}

// apiOf returns the API with a key, or nil if it is not served. key may be any number that a client has sent.
func apiOf(key int16) *api {
	if key < 0 || key >= keyLimit {
		return nil
	}
	return apis[key]
}

// lookupAPI returns the API that serves version of key, or nil.
func lookupAPI(key, version int16) *api {
	a := apiOf(key)
	if a == nil || version < a.min || version > a.max {
		return nil
	}
	return a
}

// answerShape returns the wire layout of the responses of an API that nodes forward to each other.
func answerShape(key int16) *wire.Shape { return apis[key].answer }

// answeredHere implements api.quick for an API that this node handles locally, except in proxy mode.
func answeredHere(rc *request.Context, _ kmsg.Request) bool { return !rc.Mode.ProxyMode }
