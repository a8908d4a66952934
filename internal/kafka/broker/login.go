package broker

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// On a SASL listener a client authenticates before it makes requests:
//
//  1. It may ask for the versions of the APIs.
//  2. It names a mechanism with SaslHandshake.
//  3. It sends the tokens of the mechanism with SaslAuthenticate, or as bare frames if its
//     SaslHandshake had version 0.
//
// Old Kerberos clients, such as Sarama's, skip the second step and send bare frames, which Kafka 3 accepts too.
// Anything else closes the connection. Later the client may re-authenticate on the same connection, by
// sending the same requests between its normal ones (KIP-368).

// maxLoginFrames limits the frames that an unauthenticated client may send. Authentication takes at
// most six.
const maxLoginFrames = 16

// loginState reads the frames of a client that has not authenticated yet.
type loginState struct {
	c      *conn
	login  *access.Login
	frames int
	named  bool // the client has named a mechanism
	bare   bool // tokens come without a request around them

	clientID *string // of the last request
}

// take handles a frame of a client that has not authenticated; it is a server.Login.
func (l *loginState) take(ctx context.Context, frame []byte) (answer []byte, in bool, err error) {
	if answer, in, err = l.frame(ctx, frame); err != nil {
		l.login.LogRefusal(ctx, err)
		l.accountFailure()
	}
	return answer, in, err
}

func (l *loginState) frame(ctx context.Context, frame []byte) (answer []byte, in bool, err error) {
	if l.frames++; l.frames > maxLoginFrames {
		return nil, false, fmt.Errorf("%w: authentication is not complete after %d frames", access.ErrLogin, l.frames)
	}
	if err := l.c.broker.guard.AwaitCurrent(ctx); err != nil { // users may have been deleted
		return nil, false, err
	}
	if !l.named && kerberos.IsFirstToken(frame) {
		if _, err := l.login.Handshake(&kmsg.SASLHandshakeRequest{Mechanism: auth.GSSAPI}); err != nil {
			return nil, false, err
		}
		l.named, l.bare = true, true
	}
	if l.bare {
		answer, in, err = l.login.Step(ctx, frame)
		return answer, in, err
	}
	if len(frame) < 8 {
		return nil, false, fmt.Errorf("%w: %d bytes are too few for a request", access.ErrLogin, len(frame))
	}
	key, version, corr := int16(binary.BigEndian.Uint16(frame)), int16(binary.BigEndian.Uint16(frame[2:])), binary.BigEndian.Uint32(frame[4:])
	reply := func(resp kmsg.Response) []byte {
		out := binary.BigEndian.AppendUint32(nil, corr)
		if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
			out = append(out, 0)
		}
		return resp.AppendTo(out)
	}
	if key == int16(kmsg.ApiVersions) && lookupAPI(key, version) == nil {
		return reply(unsupportedApiVersions()), false, nil
	}
	expected := key == int16(kmsg.SASLHandshake) || key == int16(kmsg.ApiVersions)
	if l.named {
		expected = key == int16(kmsg.SASLAuthenticate)
	}
	if !expected || lookupAPI(key, version) == nil {
		if resp := outOfTurn(key, version); resp != nil {
			answer = reply(resp)
		}
		return answer, false, fmt.Errorf("%w: API key %d, version %d, before the client has authenticated", access.ErrLogin, key, version)
	}
	r, err := walkRequest(key, version, frame[8:])
	if err == nil {
		err = r.decode()
	}
	if err != nil {
		return nil, false, err
	}
	l.clientID = r.clientID
	l.c.noteClientID(r.clientID)
	switch req := r.req.(type) {
	case *kmsg.ApiVersionsRequest:
		l.c.noteRelay(req)
		l.c.noteLibrary(req)
		resp, err := handleApiVersions(l.c.broker, ctx, &request.Context{Key: key, Version: version, ClientID: r.clientID, Mode: l.c.mode}, req)
		if err != nil {
			return nil, false, err
		}
		return reply(resp), false, nil
	case *kmsg.SASLHandshakeRequest:
		resp, err := l.login.Handshake(req)
		if err == nil {
			l.named, l.bare = true, req.Version == 0
		}
		return reply(resp), false, err
	case *kmsg.SASLAuthenticateRequest:
		resp, in, err := l.login.Authenticate(ctx, req)
		return reply(resp), in, err
	}
	return nil, false, access.ErrLogin
}

// outOfTurn returns the answer to an ApiVersions or SaslHandshake request that follows the handshake. As in Kafka, the
// client gets ILLEGAL_SASL_STATE before its connection is closed. For other requests it returns nil.
func outOfTurn(key, version int16) kmsg.Response {
	if lookupAPI(key, version) == nil {
		return nil
	}

	switch kmsg.Key(key) {
	case kmsg.ApiVersions:
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = version
		resp.ErrorCode = kerr.IllegalSaslState.Code
		return resp
	case kmsg.SASLHandshake:
		return &kmsg.SASLHandshakeResponse{Version: version, ErrorCode: kerr.IllegalSaslState.Code}
	}
	return nil
}
