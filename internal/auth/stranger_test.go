package auth

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// lastMessage returns a client's last message with a right proof, whatever its nonce is.
func lastMessage(t *testing.T, s *SCRAM, c *Credential, password, nonce string) []byte {
	t.Helper()
	salted, err := s.mechanism.salted(password, c.Salt, c.Iterations)
	if err != nil {
		t.Fatal(err)
	}
	without := "c=biws,r=" + nonce
	key := s.mechanism.mac(salted, "Client Key")
	signature := s.mechanism.mac(s.mechanism.sum(key), s.authText+without)
	for i := range key {
		key[i] ^= signature[i]
	}
	return []byte(without + ",p=" + base64.StdEncoding.EncodeToString(key))
}

// librdkafka before 2.6.1 puts its nonce in front of the server's answer to it, which has it
// already. Any other nonce is refused, also one with a right proof: it could be a message of
// another login.
func TestSCRAMChecksTheWholeNonce(t *testing.T) {
	users := usersOf(t, SCRAM512, "alice", "secret")
	for nonce, ok := range map[string]bool{
		"abcXYZ": true, "abcabcXYZ": true,
		"": false, "abc": false, "XYZ": false, "abcabc": false, "xbcabcXYZ": false, "abcXYZabcXYZ": false, "abcabcabcXYZ": false, "abcXYz": false, "r=abcXYZ": false,
	} {
		s := NewSCRAM(SCRAM512, func() *Users { return users })
		s.nonce = func() string { return "XYZ" }
		if _, _, err := s.Step([]byte("n,,n=alice,r=abc")); err != nil {
			t.Fatal(err)
		}
		if _, who, err := s.Step(lastMessage(t, s, users.Credential("alice", SCRAM512), "secret", nonce)); (who == "alice" && err == nil) != ok {
			t.Errorf("nonce %q: %q, %v", nonce, who, err)
		}
	}
}

// The beginning of a login looks the same for existing and unknown users: both have the same share
// of salts as Kafka's tools make them, and the same numbers of iterations.
func TestStrangersLookLikeUsers(t *testing.T) {
	var users *Users
	const each = 300
	for i := range each {
		sum := sha256.Sum256(fmt.Append(nil, i))
		kafkas := fmt.Sprintf("%dkb9dvnq7f2m4s8x1c6zt0wh", i%10) // digits to base 36, as Java prints a number of 130 bits
		users = users.With([]byte("s"), UserChange{fmt.Sprint("own", i), SCRAM256, &Credential{Salt: sum[:SaltBytes], Iterations: 4096}},
			UserChange{fmt.Sprint("kafka", i), SCRAM256, &Credential{Salt: []byte(kafkas), Iterations: 8192}})
	}
	count := func(name func(i int) string) (kafkas int) {
		for i := range 2 * each {
			s := NewSCRAM(SCRAM256, func() *Users { return users })
			answer, _, err := s.Step([]byte("n,,n=" + name(i) + ",r=x"))
			if err != nil {
				t.Fatal(err)
			}
			fields := strings.Split(string(answer), ",")
			salt, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[1], "s="))
			if err != nil {
				t.Fatal(err)
			}
			ofKafka := strings.Trim(string(salt), "0123456789abcdefghijklmnopqrstuvwxyz") == ""
			if ofKafka != (fields[2] == "i=8192") || !ofKafka && len(salt) != SaltBytes || ofKafka && (len(salt) < 22 || len(salt) > 26) {
				t.Fatalf("%s: %s, the salt is %q", name(i), answer, salt)
			}
			if ofKafka {
				kafkas++
			}
		}
		return kafkas
	}
	if got := count(func(i int) string { return fmt.Sprint("stranger", i) }); got < each*8/10 || got > each*12/10 {
		t.Errorf("%d of %d strangers look like users whom Kafka's tools have created, and half of the users do", got, 2*each)
	}
	users = users.With(nil, func() (gone []UserChange) {
		for i := range each {
			gone = append(gone, UserChange{fmt.Sprint("kafka", i), SCRAM256, nil})
		}
		return gone
	}()...)
	if got := count(func(i int) string { return fmt.Sprint("stranger", i) }); got != 0 {
		t.Errorf("%d strangers look like users who are all gone", got)
	}
	if err := CheckPassword("stranger", "x", users); !errors.Is(err, ErrCredentials) {
		t.Error(err)
	}
}
