package matrix

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"time"
)

// Login says how a client logs in over TLS.
type Login struct {
	Mechanism, Username, Password string
	CA                            string // a file with the certificates of the authorities that the client trusts
}

func login() *Login {
	if os.Getenv("SASL_MECHANISM") == "" {
		return nil
	}
	return &Login{Mechanism: os.Getenv("SASL_MECHANISM"), Username: os.Getenv("SASL_USERNAME"), Password: os.Getenv("SASL_PASSWORD"), CA: os.Getenv("SSL_CA")}
}

// TLS returns the configuration of clients that use Go's package.
func (l *Login) TLS() *tls.Config {
	text, err := os.ReadFile(l.CA)
	if err != nil {
		log.Fatal(err)
	}
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(text)
	return c
}

// Refused is a Driver whose calls do not tell why a node does not let the client in.
type Refused interface {
	// Refusal returns the first such reason.
	Refusal(ctx context.Context) error
}

// atOnce is how long a client may take to tell that it is not let in, on a busy machine.
const atOnce = 30 * time.Second

func (s *suite) wrongPassword(ctx context.Context) (string, error) {
	wrong := *s.Login
	wrong.Password = "wrong"
	return "", s.refused(ctx, wrong, `(?i)sasl|authentication`)
}

func (s *suite) foreignAuthority(ctx context.Context) (string, error) {
	wrong := *s.Login
	wrong.CA = os.Getenv("SSL_FOREIGN_CA")
	return "", s.refused(ctx, wrong, `(?i)certificate`)
}

// refused connects with a wrong setting. The client must tell at once that it is not let in, and
// why.
func (s *suite) refused(ctx context.Context, wrong Login, why string) error {
	e := s.Env
	e.Login, e.Once = &wrong, true
	ctx, cancel := context.WithTimeout(ctx, atOnce)
	defer cancel()
	told := make(chan error, 1)
	go func() {
		d, err := s.open(e)
		if err != nil {
			told <- err
			return
		}
		if r, ok := d.(Refused); ok {
			err = r.Refusal(ctx)
		} else {
			_, err = d.Nodes(ctx)
		}
		told <- err
		_ = d.Close()
	}()
	select {
	case err := <-told:
		log.Printf("not let in: %v", err)
		if err == nil {
			return errors.New("the client is let in")
		}
		if ctx.Err() != nil || !regexp.MustCompile(why).MatchString(err.Error()) {
			return fmt.Errorf("the client does not tell why it is not let in, but: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the client does not tell within %v that it is not let in", atOnce)
	}
}

const sessionBatch = 10 // records

// session sends records and reads them, a few at a time, while the runner replaces all nodes'
// certificates, kills every node once, and lets the time pass after which the client must log in
// again.
func (s *suite) session(ctx context.Context) (string, error) {
	topic, b := s.topic("session"), base()
	if err := s.create(ctx, topic, 1); err != nil {
		return "", err
	}
	p, err := s.d.NewProducer("none", 1<<20)
	if err != nil {
		return "", err
	}
	r, err := s.d.NewReader(topic, 0, Start{})
	if err != nil {
		return "", err
	}
	defer r.Close()
	sent := func(i int) Record { return codecRecord("session", i, b) }
	over := make(chan error, 1)
	go func() { over <- s.ask(ctx, "/session") }()
	c := checker{idempotent: s.d.Idempotent()}
	for {
		if err := sendBatch(ctx, p, topic, c.next, sent); err != nil {
			return "", fmt.Errorf("sending record %d or a later one: %w", c.next, err)
		}
		for c.total = c.next + sessionBatch; c.next < c.total; {
			got, err := r.Next(ctx)
			if err != nil {
				return "", fmt.Errorf("reading record %d: %w", c.next, err)
			}
			if err := c.check(got, sent); err != nil {
				return "", err
			}
		}
		select {
		case err := <-over:
			return "", errors.Join(err, p.Close())
		case <-time.After(20 * time.Millisecond): // many clients share the machine
		}
	}
}

// sendBatch sends the next few records and waits for their acknowledgements.
func sendBatch(ctx context.Context, p Producer, topic string, first int, sent func(int) Record) error {
	acks := make(chan error, sessionBatch)
	for i := range sessionBatch {
		p.Send(topic, sent(first+i), func(err error) { acks <- err })
	}
	for range sessionBatch {
		select {
		case err := <-acks:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
