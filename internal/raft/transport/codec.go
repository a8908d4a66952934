package transport

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

// codecName is the content subtype of the streams.
const codecName = "chronik-frame"

func init() { encoding.RegisterCodecV2(frameCodec{}) }

// frameCodec passes frames through gRPC unchanged.
type frameCodec struct{}

// outFrame is a frame to send. The stream frees its buffers.
type outFrame struct{ bufs mem.BufferSlice }

// inFrame is a received frame. The receiver calls free once the frame is decoded.
type inFrame struct{ bufs mem.BufferSlice }

func (f *inFrame) free() {
	f.bufs.Free()
	f.bufs = nil
}

// Marshal implements encoding.CodecV2.
func (frameCodec) Marshal(v any) (mem.BufferSlice, error) {
	f, ok := v.(*outFrame)
	if !ok {
		return nil, fmt.Errorf("transport: cannot send a %T on a stream of frames", v)
	}
	return f.bufs, nil
}

// Unmarshal implements encoding.CodecV2.
func (frameCodec) Unmarshal(data mem.BufferSlice, v any) error {
	f, ok := v.(*inFrame)
	if !ok {
		return fmt.Errorf("transport: cannot receive a %T from a stream of frames", v)
	}
	data.Ref()
	f.bufs = data
	return nil
}

// Name implements encoding.CodecV2.
func (frameCodec) Name() string { return codecName }

// serverCodec passes frames unchanged, and gives other messages to the codec of Protobuf. So a
// call can be answered with buffers that are encoded already (watchAnswer).
type serverCodec struct{ encoding.CodecV2 }

// Marshal implements encoding.CodecV2.
func (c serverCodec) Marshal(v any) (mem.BufferSlice, error) {
	if f, ok := v.(*outFrame); ok {
		return f.bufs, nil
	}
	return c.CodecV2.Marshal(v)
}

// Unmarshal implements encoding.CodecV2.
func (c serverCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if _, ok := v.(*inFrame); ok {
		return frameCodec{}.Unmarshal(data, v)
	}
	return c.CodecV2.Unmarshal(data, v)
}
