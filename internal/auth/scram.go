package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// Mechanism is a SCRAM mechanism, numbered as in Kafka's protocol (KIP-554).
type Mechanism int8

// The SCRAM mechanisms.
const (
	SCRAM256 Mechanism = 1
	SCRAM512 Mechanism = 2
)

// The names of SASL mechanisms.
const (
	Plain       = "PLAIN"
	SCRAMSHA256 = "SCRAM-SHA-256"
	SCRAMSHA512 = "SCRAM-SHA-512"
	OAuthBearer = config.OAuthBearer
	GSSAPI      = config.GSSAPI
)

const (
	// MinIterations and MaxIterations bound the cost of checking a credential. franz-go and kafkajs
	// refuse fewer.
	MinIterations = 4096
	MaxIterations = 16384
	// SaltBytes is the length of the salts that Chronik makes.
	SaltBytes = 24
	// maxSCRAM bounds a message of a client. Real ones have some hundred bytes.
	maxSCRAM = 8 << 10
)

// Valid says whether m is one of the mechanisms.
func (m Mechanism) Valid() bool { return m == SCRAM256 || m == SCRAM512 }

// String returns the mechanism's SASL name.
func (m Mechanism) String() string {
	switch m {
	case SCRAM256:
		return SCRAMSHA256
	case SCRAM512:
		return SCRAMSHA512
	}
	return fmt.Sprintf("unknown (%d)", int8(m))
}

// ParseMechanism returns the mechanism of a SASL name, 0 if it is none of SCRAM's.
func ParseMechanism(name string) Mechanism {
	switch name {
	case SCRAMSHA256:
		return SCRAM256
	case SCRAMSHA512:
		return SCRAM512
	}
	return 0
}

func (m Mechanism) hash() func() hash.Hash {
	if m == SCRAM512 {
		return sha512.New
	}
	return sha256.New
}

func (m Mechanism) size() int { return m.hash()().Size() }

func (m Mechanism) mac(key []byte, text string) []byte {
	h := hmac.New(m.hash(), key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func (m Mechanism) sum(b []byte) []byte {
	h := m.hash()()
	h.Write(b)
	return h.Sum(nil)
}

// NewCredential makes a credential for a password, with a random salt.
func NewCredential(m Mechanism, password string, iterations int) (*Credential, error) {
	salt := make([]byte, SaltBytes)
	rand.Read(salt) // never fails
	c, _, err := DeriveCredential(m, password, salt, iterations)
	return c, err
}

func (m Mechanism) salted(password string, salt []byte, iterations int) ([]byte, error) {
	return pbkdf2.Key(m.hash(), password, salt, iterations, m.size())
}

// FromSalted makes a credential from a salted password, as AlterUserScramCredentials carries it.
// The salted password is as good as the password itself, and must not be kept.
func FromSalted(m Mechanism, salt, salted []byte, iterations int) *Credential {
	client := m.mac(salted, "Client Key")
	return &Credential{Salt: salt, StoredKey: m.sum(client), ServerKey: m.mac(salted, "Server Key"), Iterations: iterations}
}

// DeriveCredential returns the credential and the ClientKey of a password, for a given salt. It takes milliseconds of CPU
// time.
func DeriveCredential(m Mechanism, password string, salt []byte, iterations int) (c *Credential, clientKey []byte, err error) {
	salted, err := m.salted(password, salt, iterations)
	if err != nil {
		return nil, nil, err
	}
	return FromSalted(m, salt, salted, iterations), m.mac(salted, "Client Key"), nil
}

// provenBy reports whether a key is the ClientKey of the credential's password.
func (c *Credential) provenBy(m Mechanism, clientKey []byte) bool {
	return subtle.ConstantTimeCompare(m.sum(clientKey), c.StoredKey) == 1
}

// ErrCredentials refuses a client. It is the same for an unknown user and for a wrong password.
var ErrCredentials = errors.New("invalid credentials")

// errSCRAM matches every message that does not conform to RFC 5802.
var errSCRAM = errors.New("malformed SCRAM message")

// SCRAM is the server's side of one authentication (RFC 5802, RFC 7677), without channel binding.
// Names and passwords are taken as they are, because Kafka's clients do not apply SASLprep either.
type SCRAM struct {
	mechanism Mechanism
	users     func() *Users
	nonce     func() string

	user     string
	account  *Account // nil until the client has authenticated
	told     password // the one whose salt the client was told; a decoy has no account
	gs2      string
	authText string    // the text that both sides sign, without the end of the last message
	nonces   [2]string // valid in the client's final message: both sides' nonces, alone or after the client's own
	step     int
}

// NewSCRAM begins an authentication. users returns the present users.
func NewSCRAM(m Mechanism, users func() *Users) *SCRAM {
	return &SCRAM{mechanism: m, users: users, nonce: rand.Text}
}

// User returns the name that the client claims, or "" before it has sent one. Only Step says
// whether the claim is true.
func (s *SCRAM) User() string { return s.user }

// Account returns the account of the password that the client has proven, or nil.
func (s *SCRAM) Account() *Account { return s.account }

// Step handles a client's message and returns the response. user is set after the final message, once the client has
// authenticated. The error matches ErrCredentials if the message is well-formed but the client is rejected.
func (s *SCRAM) Step(message []byte) (answer []byte, user string, err error) {
	if len(message) > maxSCRAM {
		return nil, "", fmt.Errorf("%w: %d bytes", errSCRAM, len(message))
	}
	s.step++
	switch s.step {
	case 1:
		answer, err = s.first(string(message))
		return answer, "", err
	case 2:
		if answer, err = s.last(string(message)); err != nil {
			return nil, "", err
		}
		return answer, s.user, nil
	}
	return nil, "", fmt.Errorf("%w: there is no third one", errSCRAM)
}

// first takes n,,n=USER,r=NONCE and answers r=NONCE+MORE,s=SALT,i=ITERATIONS.
func (s *SCRAM) first(message string) ([]byte, error) {
	binding, rest, ok1 := strings.Cut(message, ",")
	authzid, bare, ok2 := strings.Cut(rest, ",")
	switch {
	case !ok1 || !ok2:
		return nil, fmt.Errorf("%w: no GS2 header", errSCRAM)
	case binding != "n" && binding != "y":
		return nil, fmt.Errorf("%w: channel binding is not supported", errSCRAM)
	}
	fields := strings.Split(bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") || len(fields[1]) == len("r=") {
		return nil, fmt.Errorf("%w: no name and nonce", errSCRAM)
	}
	user, err := saslName(fields[0][2:])
	if err != nil {
		return nil, err
	}
	if authzid != "" {
		as, err := saslName(strings.TrimPrefix(authzid, "a="))
		if err != nil || !strings.HasPrefix(authzid, "a=") {
			return nil, fmt.Errorf("%w: bad authorization id", errSCRAM)
		}
		if as != user {
			return nil, fmt.Errorf("%w: a client can't act as another user", ErrCredentials)
		}
	}
	users := s.users()
	s.user, s.told = user, password{users.Credential(user, s.mechanism), users.Account(user)}
	if s.told.Credential == nil {
		s.told = password{Credential: users.decoy(user, s.mechanism)}
	}
	s.gs2 = binding + "," + authzid + ","
	theirs := fields[1][len("r="):]
	both := theirs + s.nonce()
	s.nonces = [...]string{both, theirs + both} // librdkafka before 2.6.1 sends the second one
	answer := fmt.Sprintf("r=%s,s=%s,i=%d", both, base64.StdEncoding.EncodeToString(s.told.Salt), s.told.Iterations)
	s.authText = bare + "," + answer + ","
	return []byte(answer), nil
}

// last takes c=GS2,r=NONCE,p=PROOF and answers v=SIGNATURE.
func (s *SCRAM) last(message string) ([]byte, error) {
	at := strings.LastIndex(message, ",p=")
	if at < 0 {
		return nil, fmt.Errorf("%w: no proof", errSCRAM)
	}
	without := message[:at]
	proof, err := base64.StdEncoding.DecodeString(message[at+3:])
	if err != nil || len(proof) != s.mechanism.size() {
		return nil, fmt.Errorf("%w: bad proof", errSCRAM)
	}
	fields := strings.Split(without, ",")
	if len(fields) < 2 || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(s.gs2)) ||
		!slices.Contains(s.nonces[:], strings.TrimPrefix(fields[1], "r=")) {
		return nil, fmt.Errorf("%w: it does not belong to the first one", errSCRAM)
	}
	text := s.authText + without
	key := make([]byte, len(proof))
	for _, p := range s.validPasswords() {
		subtle.XORBytes(key, proof, s.mechanism.mac(p.StoredKey, text))
		if p.provenBy(s.mechanism, key) && p.account != nil {
			s.account = p.account
			return []byte("v=" + base64.StdEncoding.EncodeToString(s.mechanism.mac(p.ServerKey, text))), nil
		}
	}
	return nil, ErrCredentials
}

// validPasswords returns the passwords that the client may prove now. Like an open connection, the exchange lasts as long as
// its account, so it survives a new salt from Kafka's API. A decoy takes the same time, and matches no proof.
func (s *SCRAM) validPasswords() []password {
	users := s.users()
	_, rotating := users.Rotation(s.user)
	if s.told.account == nil || s.told.account == users.Account(s.user) && !rotating {
		return []password{s.told}
	}
	return users.passwords(s.user, s.mechanism)
}

// saslName decodes a name, in which =2C stands for a comma and =3D for an equals sign.
func saslName(s string) (string, error) {
	if s == "" {
		return "", fmt.Errorf("%w: empty name", errSCRAM)
	}
	parts := strings.Split(s, "=")
	out := parts[0]
	for _, p := range parts[1:] {
		switch {
		case strings.HasPrefix(p, "2C"):
			out += "," + p[2:]
		case strings.HasPrefix(p, "3D"):
			out += "=" + p[2:]
		default:
			return "", fmt.Errorf("%w: a name with a bare equals sign", errSCRAM)
		}
	}
	return out, nil
}
