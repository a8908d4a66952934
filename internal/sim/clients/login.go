package clients

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// logIn authenticates a user with SCRAM-SHA-256 (RFC 5802). refused is true if the server has
// understood the client and rejected it.
func (k *Conn) logIn(u *checks.User) (refused bool, err error) {
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.SetVersion(1)
	hello.Mechanism = auth.SCRAM256.String()
	if _, err := k.loginStep(hello); err != nil {
		return false, err
	}
	bare := "n=" + u.Name + ",r=sim"
	first, err := k.token("n,," + bare)
	if err != nil {
		return false, err
	}
	nonce, _, _ := strings.Cut(first, ",")
	last := "c=biws," + nonce
	text := bare + "," + first + "," + last
	key := mac(u.Password, "Client Key")
	stored := sha256.Sum256(key)
	proof := make([]byte, len(key))
	subtle.XORBytes(proof, key, mac(stored[:], text))
	_, err = k.token(last + ",p=" + base64.StdEncoding.EncodeToString(proof))
	if err == nil {
		k.user = u.Name
	}
	return err == errPassword, err
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// errPassword says that the server does not accept the user's name and password.
var errPassword = errors.New("the login was refused")

// token sends a SCRAM message in a SaslAuthenticate request, and returns the server's message.
func (k *Conn) token(message string) (string, error) {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SetVersion(2)
	req.SASLAuthBytes = []byte(message)
	resp, err := k.loginStep(req)
	if err != nil {
		return "", err
	}
	r := resp.(*kmsg.SASLAuthenticateResponse)
	if r.ErrorCode != 0 {
		return "", errPassword
	}
	return string(r.SASLAuthBytes), nil
}

// loginStep sends a request before the client has authenticated, and waits for the answer.
func (k *Conn) loginStep(req kmsg.Request) (kmsg.Response, error) {
	w := k.c.w
	if k.broken {
		return nil, errReset
	}
	frame := binary.BigEndian.AppendUint16(nil, uint16(req.Key()))
	frame = binary.BigEndian.AppendUint16(frame, uint16(req.GetVersion()))
	frame = append(binary.BigEndian.AppendUint32(frame, 0), encodeRequest(req, k.clientID)...)
	a := &answer{req: req}
	k.asked = append(k.asked, a)
	delay := func() time.Duration { return time.Duration(w.NetworkRand.Int64N(int64(w.Config.NetDelay))) }
	w.After(delay(), func() {
		if k.p.Dead {
			k.reset()
			return
		}
		k.p.Callback(func() {
			w.Spawn(k.p, func() {
				out, _, _ := k.login(k.ctx, frame) // the answer says the same as the error, and the client closes the connection
				switch {
				case k.p.Dead, k.broken:
					return
				case out == nil:
					k.reset()
					return
				}
				w.After(delay(), func() { k.loggedIn(a, out[4:]) })
			})
		})
	})
	k.await(a, w.Workload.Patience)
	return a.resp, a.err
}

// loggedIn handles the response to an authentication request, without its correlation id.
func (k *Conn) loggedIn(a *answer, body []byte) {
	if k.broken {
		return
	}
	resp := a.req.ResponseKind()
	resp.SetVersion(a.req.GetVersion())
	if resp.IsFlexible() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		k.c.w.Fail("node %d's answer to %T can't be read: %v", k.p.Node.ID, a.req, err)
		return
	}
	a.done, a.resp, k.asked = true, resp, nil
	k.c.Wake()
}
