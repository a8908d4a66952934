package auth

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func usersOf(t testing.TB, m Mechanism, name, password string) *Users {
	t.Helper()
	c, err := NewCredential(m, password, MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	return (*Users)(nil).With([]byte("secret"), UserChange{name, m, c})
}

// converse runs franz-go's client against the server.
func converse(t *testing.T, client sasl.Mechanism, server *SCRAM) (user string, err error) {
	t.Helper()
	session, message, err := client.Authenticate(context.Background(), "host")
	if err != nil {
		t.Fatal(err)
	}
	for {
		answer, who, err := server.Step(message)
		if err != nil {
			return "", err
		}
		var done bool
		if done, message, err = session.Challenge(answer); err != nil {
			t.Fatalf("the client does not accept %q: %v", answer, err)
		}
		if done {
			return who, nil
		}
	}
}

func TestSCRAMAcceptsTheRightPasswordOfARealClient(t *testing.T) {
	for _, name := range []string{"alice", "a,b=c", "=2C", "Ünï cödé"} {
		for m, client := range map[Mechanism]func(scram.Auth) sasl.Mechanism{
			SCRAM256: func(a scram.Auth) sasl.Mechanism { return a.AsSha256Mechanism() },
			SCRAM512: func(a scram.Auth) sasl.Mechanism { return a.AsSha512Mechanism() },
		} {
			users := usersOf(t, m, name, "pass,word=")
			server := func() *SCRAM { return NewSCRAM(m, func() *Users { return users }) }
			if who, err := converse(t, client(scram.Auth{User: name, Pass: "pass,word="}), server()); who != name || err != nil {
				t.Errorf("%s, %q: %q, %v", m, name, who, err)
			}
			wrong, err1 := converse(t, client(scram.Auth{User: name, Pass: "password"}), server())
			nobody, err2 := converse(t, client(scram.Auth{User: "bob", Pass: "pass,word="}), server())
			if wrong != "" || nobody != "" || !errors.Is(err1, ErrCredentials) || !errors.Is(err2, ErrCredentials) || err1.Error() != err2.Error() {
				t.Errorf("%s: a wrong password gives %q, %v; an unknown user %q, %v", m, wrong, err1, nobody, err2)
			}
			if as, err := converse(t, client(scram.Auth{User: name, Pass: "pass,word=", Zid: "root"}), server()); as != "" || !errors.Is(err, ErrCredentials) {
				t.Errorf("%s: acting as another user: %q, %v", m, as, err)
			}
		}
	}
}

// A client may take long between its two messages. The credential at the second one counts.
func TestSCRAMRefusesAPasswordThatHasChangedMeanwhile(t *testing.T) {
	first := usersOf(t, SCRAM256, "alice", "old")
	for name, later := range map[string]*Users{
		"changed": usersOf(t, SCRAM256, "alice", "new"),
		"deleted": first.With(nil, UserChange{User: "alice", Mechanism: SCRAM256}),
	} {
		next := first
		server := NewSCRAM(SCRAM256, func() (now *Users) { now, next = next, later; return now })
		if who, err := converse(t, scram.Auth{User: "alice", Pass: "old"}.AsSha256Mechanism(), server); who != "" || !errors.Is(err, ErrCredentials) {
			t.Errorf("%s: %q, %v", name, who, err)
		}
	}
}

// Kafka's API may set the same password with a new salt. Java clients do not retry a failed authentication.
func TestOnlyAReplacementFailsAnAuthenticationThatIsUnderWay(t *testing.T) {
	first := usersOf(t, SCRAM256, "alice", "same")
	resalted := first.With(nil, UserChange{"alice", SCRAM256, usersOf(t, SCRAM256, "alice", "same").Credential("alice", SCRAM256)})
	for later, want := range map[*Users]error{resalted: nil, resalted.WithNewAccounts("alice"): ErrCredentials} {
		next := first
		server := NewSCRAM(SCRAM256, func() (now *Users) { now, next = next, later; return now })
		if _, err := converse(t, scram.Auth{User: "alice", Pass: "same"}.AsSha256Mechanism(), server); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestUnknownUsersGetTheSameSaltEachTime(t *testing.T) {
	users := usersOf(t, SCRAM256, "alice", "x")
	salt := func(u *Users, name string) string {
		s := NewSCRAM(SCRAM256, func() *Users { return u })
		answer, _, err := s.Step([]byte("n,,n=" + name + ",r=abc"))
		if err != nil {
			t.Fatal(err)
		}
		_, after, _ := strings.Cut(string(answer), ",")
		return after
	}
	more := users.With(nil, UserChange{"carol", SCRAM256, users.Credential("alice", SCRAM256)})
	if salt(users, "bob") != salt(more, "bob") || salt(users, "bob") == salt(users, "bab") || len(salt(users, "bob")) != len(salt(users, "alice")) {
		t.Errorf("bob: %s and %s, bab: %s, alice: %s", salt(users, "bob"), salt(more, "bob"), salt(users, "bab"), salt(users, "alice"))
	}
}

// The example of RFC 7677, section 3.
func TestSCRAMAnswersAsInTheRFC(t *testing.T) {
	salt := []byte{0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa, 0x81}
	salted, err := SCRAM256.salted("pencil", salt, 4096)
	if err != nil {
		t.Fatal(err)
	}
	users := (*Users)(nil).With(nil, UserChange{"user", SCRAM256, FromSalted(SCRAM256, salt, salted, 4096)})
	s := NewSCRAM(SCRAM256, func() *Users { return users })
	s.nonce = func() string { return "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0" }
	answer, _, err := s.Step([]byte("n,,n=user,r=rOprNGfwEbeRWgbNEkqO"))
	if want := "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"; string(answer) != want || err != nil {
		t.Fatalf("%s, %v", answer, err)
	}
	answer, who, err := s.Step([]byte("c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="))
	if want := "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="; string(answer) != want || who != "user" || err != nil {
		t.Fatalf("%s, %s, %v", answer, who, err)
	}
}

func TestPlainChecksTheCredentialOfEitherMechanism(t *testing.T) {
	for _, m := range []Mechanism{SCRAM256, SCRAM512} {
		users := usersOf(t, m, "alice", "secret")
		for _, c := range []struct {
			auth plain.Auth
			ok   bool
		}{
			{plain.Auth{User: "alice", Pass: "secret"}, true},
			{plain.Auth{User: "alice", Pass: "secret", Zid: "alice"}, true},
			{plain.Auth{User: "alice", Pass: "secret", Zid: "root"}, false},
			{plain.Auth{User: "alice", Pass: "Secret"}, false},
			{plain.Auth{User: "bob", Pass: "secret"}, false},
		} {
			_, token, err := c.auth.AsMechanism().Authenticate(context.Background(), "host")
			if err != nil {
				t.Fatal(err)
			}
			who, err := CheckPlain(token, users)
			if c.ok && (who != "alice" || err != nil) || !c.ok && (who != "" || !errors.Is(err, ErrCredentials)) {
				t.Errorf("%s, %+v: %q, %v", m, c.auth, who, err)
			}
		}
		for _, token := range []string{"", "alice", "\x00alice", "\x00alice\x00", "\x00\x00secret", "a\x00b\x00c\x00d"} {
			if who, err := CheckPlain([]byte(token), users); who != "" || !errors.Is(err, errPlain) {
				t.Errorf("%q: %q, %v", token, who, err)
			}
		}
	}
}

func TestUsersChangeOneMechanismAtATime(t *testing.T) {
	c := &Credential{Iterations: 4096}
	one := (*Users)(nil).With([]byte("s"), UserChange{"a", SCRAM256, c}, UserChange{"a", SCRAM512, c}, UserChange{"b", SCRAM512, c})
	two := one.With([]byte("other"), UserChange{"a", SCRAM512, nil}, UserChange{"b", SCRAM512, nil})
	if got := one.Mechanisms("a"); len(got) != 2 || one.Len() != 2 || !one.Has("b") {
		t.Errorf("before: %v, %v", got, one.Names())
	}
	if got := two.Mechanisms("a"); len(got) != 1 || got[0] != SCRAM256 || two.Has("b") || string(two.Secret) != "s" {
		t.Errorf("after: %v, %v, secret %q", got, two.Names(), two.Secret)
	}
}

func FuzzSCRAM(f *testing.F) {
	f.Add([]byte("n,,n=alice,r=abc"), []byte("c=biws,r=abcX,p=AAAA"))
	f.Add([]byte("y,a==2C,n==2C,r=a,x=y"), []byte("c=eSxhPT0yQyw=,r=aX,e=1,p="))
	f.Add([]byte("p=tls-unique,,n=alice,r=abc"), []byte(",p="))
	users := usersOf(f, SCRAM256, "alice", "secret")
	f.Fuzz(func(t *testing.T, first, last []byte) {
		s := NewSCRAM(SCRAM256, func() *Users { return users })
		s.nonce = func() string { return "X" }
		if _, user, err := s.Step(first); err != nil || user != "" {
			if user != "" {
				t.Fatalf("%q is let in at once", first)
			}
			return
		}
		if _, user, err := s.Step(last); err == nil {
			t.Fatalf("%q and %q let %s in", first, last, user)
		}
	})
}

func FuzzPlain(f *testing.F) {
	f.Add([]byte("\x00alice\x00secret"))
	f.Add([]byte("alice\x00alice\x00wrong"))
	users := usersOf(f, SCRAM256, "alice", "secret")
	f.Fuzz(func(t *testing.T, token []byte) {
		who, err := CheckPlain(token, users)
		right := string(token) == "\x00alice\x00secret" || string(token) == "alice\x00alice\x00secret"
		if (err == nil) != right || right != (who == "alice") {
			t.Fatalf("%q: %q, %v", token, who, err)
		}
	})
}

func TestUnknownUsersGetSaltsOfTheUsersLength(t *testing.T) {
	for _, length := range []int{8, 16, SaltBytes} {
		users := (*Users)(nil).With([]byte("s"), UserChange{"alice", SCRAM256, &Credential{Salt: make([]byte, length), Iterations: 4096}})
		if got := len(users.decoy("bob", SCRAM256).Salt); got != length {
			t.Errorf("an unknown user's salt has %d bytes, and a real one's %d", got, length)
		}
	}
}
