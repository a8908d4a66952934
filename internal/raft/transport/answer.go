package transport

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
)

// AfterAnswer arranges for release to be called once, when the answer to a call has been sent or dropped. gRPC queues
// answers without a limit, so a handler must count a large answer against its memory limit until then. ctx is the
// context of Handler.HandleCall, which may call AfterAnswer once. With another context release is called at once.
func AfterAnswer(ctx context.Context, release func()) {
	if a, ok := ctx.Value(answerKey{}).(*heldAnswer); ok {
		a.release = release
		return
	}
	release()
}

type answerKey struct{}

// heldAnswer is the mem.BufferPool of one answer. gRPC calls Put once it has sent the body, which triggers release.
type heldAnswer struct {
	release func()
	late    *time.Timer
}

// Get implements mem.BufferPool. gRPC does not call it.
func (*heldAnswer) Get(n int) *[]byte { return new(make([]byte, n)) }

// Put implements mem.BufferPool.
func (a *heldAnswer) Put(*[]byte) {
	if a.late.Stop() {
		a.release()
	}
}

// bodyField is the number of CallResponse.Body.
const bodyField = 1

// watchAnswer is the interceptor of calls that implements AfterAnswer.
func (s *Server) watchAnswer(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	a := &heldAnswer{}
	resp, err := handle(context.WithValue(ctx, answerKey{}, a), req)
	if a.release == nil {
		return resp, err
	}
	call, _ := resp.(*peerpb.CallResponse)
	body := call.GetBody()
	if err != nil || mem.IsBelowBufferPoolingThreshold(len(body)) {
		a.release()
		return resp, err
	}
	// gRPC never calls Put if the connection breaks, so a timer calls release in that case.
	a.late = time.AfterFunc(s.cfg.KeepaliveTimeout, a.release)
	head := protowire.AppendVarint(protowire.AppendTag(nil, bodyField, protowire.BytesType), uint64(len(body)))
	return &outFrame{mem.BufferSlice{mem.SliceBuffer(head), mem.NewBuffer(&body, a)}}, nil
}
