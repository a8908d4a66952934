package auth

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

// bearerMessage is what franz-go's client sends.
func bearerMessage(t testing.TB, a oauth.Auth) []byte {
	t.Helper()
	_, message, err := a.AsMechanism().Authenticate(context.Background(), "host")
	if err != nil {
		t.Fatal(err)
	}
	return message
}

func TestBearerMessagesOfARealClient(t *testing.T) {
	for _, a := range []oauth.Auth{
		{Token: "a.b.c"}, {Token: "a.b.c=", Zid: "alice"}, {Token: "a", Extensions: map[string]string{"logicalCluster": "lkc=1", "a": ""}},
	} {
		if token, as, err := ParseBearer(bearerMessage(t, a)); token != a.Token || as != a.Zid || err != nil {
			t.Errorf("%+v: %q, %q, %v", a, token, as, err)
		}
	}
	if token, as, err := ParseBearer([]byte("y,a==2Cx,\x01host=h\x01auth=bearer t\x01\x01")); token != "t" || as != ",x" || err != nil {
		t.Errorf("%q, %q, %v", token, as, err)
	}
}

func TestMalformedBearerMessages(t *testing.T) {
	for _, m := range []string{
		"", "\x01", "n,,\x01", "n,,\x01\x01", "n,,\x01auth=Bearer t", "n,,\x01auth=Bearer t\x01", "n,,\x01auth=Bearer \x01\x01", "n,,\x01auth=Basic t\x01\x01",
		"n,,\x01auth=Bearer a\x01auth=Bearer b\x01\x01", "p=x,,\x01auth=Bearer t\x01\x01", "n,alice,\x01auth=Bearer t\x01\x01", "n,a=,\x01auth=Bearer t\x01\x01",
		"n\x01auth=Bearer t\x01\x01", "n,a=x,y,\x01auth=Bearer t\x01\x01", "n,,\x01what\x01auth=Bearer t\x01\x01",
		"n,,\x01auth=Bearer " + strings.Repeat("t", maxBearer) + "\x01\x01",
	} {
		if token, as, err := ParseBearer([]byte(m)); token != "" || as != "" || !errors.Is(err, errBearer) {
			t.Errorf("%.80q: %q, %q, %v", m, token, as, err)
		}
	}
}

func FuzzBearer(f *testing.F) {
	f.Add([]byte("n,,\x01auth=Bearer a.b.c\x01\x01"))
	f.Add([]byte("y,a=alice=2C,\x01host=h\x01auth=bearer t\x01port=9092\x01\x01"))
	f.Fuzz(func(t *testing.T, message []byte) {
		token, as, err := ParseBearer(message)
		if (err == nil) != (token != "") || err != nil && as != "" {
			t.Fatalf("%q: %q, %q, %v", message, token, as, err)
		}
		if err != nil {
			return
		}
		if !strings.Contains(string(message), " "+token+"\x01") {
			t.Fatalf("%q has no token %q", message, token)
		}
	})
}
