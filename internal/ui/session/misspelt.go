package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/hbollon/go-edlib"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// lookupTime bounds the requests for a note about a name, so that a cluster in trouble barely delays the command.
const lookupTime = 2 * time.Second

// nameKind is a kind of resource whose names users type.
type nameKind struct {
	noun    string
	list    func(context.Context, *kadm.Client) ([]string, error)
	unknown error
}

var (
	TopicKind = nameKind{"topic", existingTopics, kerr.UnknownTopicOrPartition}
	GroupKind = nameKind{"group", GroupNames, kerr.GroupIDNotFound}
)

// existingTopics omits the unknown topics that the client has cached from failed lookups.
func existingTopics(ctx context.Context, admin *kadm.Client) ([]string, error) {
	topics, err := admin.ListTopicsWithInternal(ctx)
	return slices.DeleteFunc(topics.Names(), func(name string) bool { return errors.Is(topics[name].Err, kerr.UnknownTopicOrPartition) }), err
}

// absent maps those names that the cluster does not list to a similar name, or to "". It is empty if the list is incomplete.
func (s *Session) absent(ctx context.Context, kind nameKind, names []string) map[string]string {
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(lookupTime, s.ResponseTimeout/4))
	defer cancel()
	known, err := kind.list(ctx, s.Admin)
	if err != nil {
		return nil
	}
	found := map[string]string{}
	for _, name := range names {
		if !slices.Contains(known, name) {
			found[name] = closest(name, known)
		}
	}
	return found
}

func (k nameKind) missing(name, similar string) string {
	if similar == "" {
		return fmt.Sprintf("there is no %s %q: chronik %[1]s list shows all", k.noun, name)
	}
	return fmt.Sprintf("there is no %s %q: did you mean %q?", k.noun, name, similar)
}

// NoteMissing prints a note for each name that does not exist.
func (s *Session) NoteMissing(ctx context.Context, kind nameKind, names ...string) {
	absent := s.absent(ctx, kind, names)
	for _, name := range names {
		if similar, ok := absent[name]; ok {
			s.Note(kind.missing(name, similar))
		}
	}
}

// NoteSimilar is NoteMissing for a name that may be new on purpose. It is silent unless a similar name exists.
func (s *Session) NoteSimilar(ctx context.Context, kind nameKind, name string) {
	if similar := s.absent(ctx, kind, []string{name})[name]; similar != "" {
		s.Note(kind.missing(name, similar))
	}
}

// NoteSimilarGroup is NoteSimilar for a consumer, whose group may be "". It needs its own session, because the consumer's
// client creates the group as soon as it connects.
func (o *Options) NoteSimilarGroup(cmd *cobra.Command, group string) error {
	if group == "" {
		return nil
	}
	s, ctx, done, err := o.Open(cmd, true)
	if err != nil {
		return err
	}
	defer done()
	s.NoteSimilar(ctx, GroupKind, group)
	return context.Cause(ctx) // The next session would not see a signal that this one has caught.
}

// NoteMissingTopics is NoteMissing for topics that probably exist. It lists all topics only if one of them does not.
func (s *Session) NoteMissingTopics(ctx context.Context, names ...string) {
	bounded, cancel := context.WithTimeout(ctx, min(lookupTime, s.ResponseTimeout/4))
	defer cancel()
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, err := s.Topic(bounded, name)
		return !errors.Is(err, kerr.UnknownTopicOrPartition)
	})
	s.NoteMissing(ctx, TopicKind, missing...)
}

// NoteMisspelt calls NoteMissing for the arguments that a command's error reports as unknown, in the form "NAME: cause".
func (s *Session) NoteMisspelt(ctx context.Context, cmd *cobra.Command, err error) {
	for _, kind := range []nameKind{TopicKind, GroupKind} {
		if !errors.Is(err, kind.unknown) {
			continue
		}
		flagged, _ := cmd.Flags().GetStringSlice(kind.noun) // Most commands have no such flag.
		words := strings.Fields(err.Error())
		names := slices.DeleteFunc(slices.Concat(cmd.Flags().Args(), flagged), func(name string) bool { return !slices.Contains(words, name+":") })
		s.NoteMissing(ctx, kind, names...)
	}
}

// closest returns the known name of which name is most likely a misspelling, or "". Names that differ only in their digits,
// such as worker-1 and worker-2, are taken as intended.
func closest(name string, known []string) (best string) {
	withoutDigits := func(s string) string { return strings.Join(strings.FieldsFunc(s, unicode.IsDigit), "") }
	length := utf8.RuneCountInString(name)
	allowed := min(length/4, 2)
	for _, candidate := range known {
		if longer := utf8.RuneCountInString(candidate) - length; max(longer, -longer) > allowed {
			continue
		}

		// Unlike Levenshtein's distance, this one counts a swap of neighbours as one edit.
		edits := edlib.OSADamerauLevenshteinDistance(strings.ToLower(name), strings.ToLower(candidate))
		if edits <= allowed && withoutDigits(candidate) != withoutDigits(name) {
			best = candidate
			allowed = edits - 1
		}
	}
	return best
}
