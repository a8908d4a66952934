package recordcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/importer"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// schemaSource finds schemas at --registry, or without it in the cluster's topic of schemas.
type schemaSource struct {
	client session.RegistryClient
	topic  client.Registry
}

func (f *schemaSource) flag(cmd *cobra.Command, o *session.Options) {
	f.client.Options = o
	f.client.AddFlag(cmd.Flags(), "to read the topic "+client.SchemasTopic)
}

// find is records.SchemaID.Load for either source.
func (f *schemaSource) find(ctx context.Context, s *session.Session, id records.SchemaID) (records.Loaded, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	if f.client.URLs != "" {
		return id.Load(ctx, resolver.Resolver{Get: f.client.Get})
	}

	if f.topic.Find(id) == nil {
		if err := s.UpdateRegistry(ctx, &f.topic); err != nil {
			return records.Loaded{}, fmt.Errorf("reading %s (with --registry the schema registry is asked instead): %w",
				client.SchemasTopic, client.Needing(err, client.OnTopic(auth.Read, client.SchemasTopic)))
		}
	}
	v := f.topic.Find(id)
	parsed, err := f.topic.Parse(v)
	return records.Loaded{Version: v, Schema: parsed}, err
}

// onScreen reports whether output goes to a device such as a terminal, and not to a pipe or a file,
// where scripts expect the bytes of records.
func onScreen(out io.Writer) bool {
	f, ok := printable.Raw(out).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// encoder is the part of produce that serializes JSON input with the latest schema of a subject.
type encoder struct {
	schemaSource
	key, value encodedPart
}

type encodedPart struct {
	part             records.Part
	subject, message string
	records.Loaded
}

func (e *encoder) flags(cmd *cobra.Command, o *session.Options) {
	e.key.part = records.Key
	e.value.part = records.Value
	f := cmd.Flags()
	f.StringVar(&e.value.subject, "subject", "", "serialize JSON values with the latest schema of this subject, such as TOPIC-value")
	f.StringVar(&e.key.subject, "key-subject", "", "the same for keys")
	f.StringVar(&e.value.message, "message", "",
		"with --subject, the Protobuf message type of the values; default: the first in the schema")
	f.StringVar(&e.key.message, "key-message", "", "the same for keys")
	e.flag(cmd, o)
}

// load finds the schemas.
func (e *encoder) load(cmd *cobra.Command) error {
	for _, p := range []*encodedPart{&e.key, &e.value} {
		if p.subject == "" && p.message != "" {
			return errors.New("--message needs --subject, and --key-message needs --key-subject")
		} else if p.subject == "" {
			continue
		}
		s, ctx, done, err := e.client.Open(cmd, false)
		if err != nil {
			return err
		}
		p.Loaded, err = e.find(ctx, s, records.SchemaID{Subject: p.subject})
		done()
		if err != nil {
			return err
		} else if p.Version == nil {
			return errNoSubject(p.subject)
		}
		p.Schema, err = p.Schema.For(p.message)
		if err != nil {
			return err
		}
	}
	return nil
}

// encode serializes a record's key and value, each only if it has a subject and is not null. fromTable means that the
// value is a CSV row, and the key is one of its cells.
func (e *encoder) encode(r *kgo.Record, fromTable bool) (err error) {
	for _, p := range []*encodedPart{&e.key, &e.value} {
		b := p.part.Of(&r.Key, &r.Value)
		if p.Schema == nil || *b == nil {
			continue
		}
		if err := importer.CheckUnicode(*b); err != nil {
			return fmt.Errorf("the %s: %w", p.part, err)
		}

		encode := p.Schema.Encode
		if fromTable && p.part == records.Key {
			encode = p.Schema.EncodeCell
		} else if fromTable {
			encode = p.Schema.EncodeRow
		}
		*b, err = encode(uint32(p.Version.ID), *b)
		if err != nil {
			return fmt.Errorf("the %s does not match version %d of %s: %w", p.part, p.Version.Version, p.subject, err)
		}
	}
	return nil
}
