package metadata

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/auth"
)

// LinkSettings are the operator's settings for a cluster link. The source's addresses and secrets are in a file
// on each node, so that nobody can send the secrets elsewhere through the cluster.
type LinkSettings struct {
	// Topics, Exclude and Groups are regular expressions for whole names.
	Topics  string `json:"topics"`
	Exclude string `json:"exclude"`
	Groups  string `json:"groups"`
	ACLs    bool   `json:"acls"`
	// Rate limits each node, in bytes a second. 0 sets no limit.
	Rate int64 `json:"max_bytes_per_second"`
}

// Link copies topics from another cluster, its source (package link).
type Link struct {
	LinkSettings
	Version int64  // grows by one with each change
	Cluster string // the source's id
	Paused  bool
	// Promoted are the topics that the link does not create again, sorted.
	Promoted []string
	// Copied are the ACLs that the link has created, sorted.
	Copied []auth.ACL
	// GroupConfigs are the source's configs as they were last copied, by group.
	GroupConfigs map[string]map[string]string `json:",omitempty"`
	// PassedOver has the topics that may lack the output for input records which the groups' copied offsets have
	// already passed, each with the reason.
	PassedOver map[string]string `json:",omitempty"`
	// Unplaced has the groups that have a committed offset at the source in a partition where they have none here,
	// each with one such topic.
	Unplaced map[string]string `json:",omitempty"`
	// Tried lists for display, by topic, the groups that have read its mirror and keep their own committed
	// offsets.
	Tried map[string][]string `json:",omitempty"`
}

// Check validates the settings.
func (s LinkSettings) Check() error {
	for _, pattern := range []string{s.Topics, s.Exclude, s.Groups} {
		if len(pattern) > 64<<10 {
			return errors.New("a link's regular expressions have at most 64 KiB")
		}
		if _, err := regexp.Compile(pattern); err != nil {
			return fmt.Errorf("%w: write '.*' for all names, or 'a|b' for two", err)
		}
	}
	if s.Topics == "" {
		return errors.New("a link needs --topics, such as '.*': create replaces all settings")
	}
	if s.Rate < 0 {
		return errors.New("--rate must not be negative")
	}
	return nil
}

// Matcher returns a test of whole names against a checked expression. The empty one matches none.
func Matcher(pattern string) func(name string) bool {
	re, err := regexp.Compile("^(?:" + pattern + ")$")
	return func(name string) bool { return err == nil && pattern != "" && re.MatchString(name) }
}

// Selects returns a test for the topics that the settings name.
func (s LinkSettings) Selects() func(topic string) bool {
	in, out := Matcher(s.Topics), Matcher(s.Exclude)
	return func(topic string) bool { return in(topic) && !out(topic) }
}

// Reserved returns a test for the names under which a link may yet create a mirror.
func (img *Image) Reserved() func(topic string) bool {
	selects := map[*Link]func(string) bool{}
	return func(topic string) bool {
		for _, l := range img.Links {
			if selects[l] == nil {
				selects[l] = l.Selects()
			}
			if selects[l](topic) && !slices.Contains(l.Promoted, topic) {
				return true
			}
		}
		return false
	}
}

// AwaitsSchemas returns the name of a link that may yet create SchemasTopic, or the empty text. A link
// whose mirrors are all promoted does not count, because this cluster has taken over from its source.
func (img *Image) AwaitsSchemas() string {
	copying := map[string]bool{}
	for _, t := range img.Topics.All() {
		if t.Mirror.ReadOnly() {
			copying[t.Mirror.Link] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(img.Links)) {
		l := img.Links[name]
		selected := l.Selects()(SchemasTopic) && !slices.Contains(l.Promoted, SchemasTopic)
		if selected && (copying[name] || len(l.Promoted) == 0) {
			return name
		}
	}
	return ""
}

var linkName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// CheckLinkName refuses a name that can't be part of a file's name.
func CheckLinkName(name string) error {
	if !linkName.MatchString(name) {
		return fmt.Errorf("a link can't be named %.80q: give the name of its file without .properties, of up to 64 letters, digits, - and _", name)
	}
	return nil
}

// MirrorStage says how far a mirror has come. Only Draining can go back.
type MirrorStage string

// The stages, in their order.
const (
	Copying   MirrorStage = "copying"
	Draining  MirrorStage = "draining"  // a planned promotion waits for the last records and offsets
	Promoting MirrorStage = "promoting" // the partitions stop being mirrors
	Promoted  MirrorStage = "promoted"
)

// Mirror says of which topic a topic is or was a copy.
type Mirror struct {
	Link    string      `json:"link"`
	Cluster string      `json:"source_cluster"`
	Topic   uuid.UUID   `json:"source_topic"`
	Stage   MirrorStage `json:"stage"`
	// Version grows by one with each change, and Round each time that the topic becomes a mirror.
	Version int64 `json:"version"`
	Round   int32 `json:"round"`
	// Ends are the offsets below which the partitions had the source's records at the promotion or,
	// until then, at the adoption.
	Ends []int64 `json:"ends,omitempty"`
	// Forced says that the promotion does not ask the source. It leaves out Skip offsets.
	// Until its promotion, an adopted topic has its source's Skip.
	Forced bool  `json:"forced,omitempty"`
	Skip   int64 `json:"skip,omitempty"`
	// Failed says that the source had contradicted a partition before the promotion, or that a recovery
	// has kept records that the source may lack.
	Failed bool `json:"failed,omitempty"`
	// PromotedAt is in ms since 1970. Until its promotion, an adopted topic has its source's.
	PromotedAt int64 `json:"promoted_at_ms,omitempty"`
	// Note says why the last promotion was given up, or what to know about it.
	Note string `json:"note,omitempty"`
}

// ReadOnly reports whether clients may not write to the topic. m may be nil.
func (m *Mirror) ReadOnly() bool { return m != nil && m.Stage != Promoted }

// Follows reports whether records are to be copied. m may be nil.
func (m *Mirror) Follows() bool { return m != nil && (m.Stage == Copying || m.Stage == Draining) }

// Next returns the next version, in a stage.
func (m Mirror) Next(stage MirrorStage, note string) *Mirror {
	m.Version, m.Stage, m.Note = m.Version+1, stage, note
	return &m
}

// MirroredConfigs are the configs that a mirror takes from its source.
var MirroredConfigs = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "segment.ms", "segment.bytes", "max.message.bytes",
	"delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms", "min.cleanable.dirty.ratio",
	"message.timestamp.type", "message.timestamp.before.max.ms", "message.timestamp.after.max.ms",
	"compression.type", "compression.gzip.level", "compression.lz4.level", "compression.zstd.level",
}

// Link returns a link, or nil.
func (b *Builder) Link(name string) *Link { return b.links[name] }

// PutLink adds or replaces a link. Nil removes it.
func (b *Builder) PutLink(name string, l *Link) {
	b.links, b.changed = cloned(b.links), true
	if b.links[name] = l; l == nil {
		delete(b.links, name)
	}
	if len(b.links) == 0 {
		b.links = nil
	}
}
