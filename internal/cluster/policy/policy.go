// Package policy defines topic policies, and decides whether a change of topics violates them. It does no I/O.
//
// A policy applies to the topics whose names begin with its prefix. The policy with the longest prefix decides a topic's
// rules, and the budgets of all matching policies apply. A change is rejected if it takes a topic further from its
// policy, so a topic that is older than its policy keeps working and can be brought closer to it.
//
// Policies bind every client, also super users. The controller asks a [Review] about each change, and the broker asks
// [Set.CheckTruncation], because DeleteRecords does not pass the controller. Restores, recoveries, cluster links and the
// balancer ask neither.
package policy

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/base/patterns"
	"github.com/chronik-go/chronik/internal/config"
)

// AllTopics is the prefix of the policy for all topics. It counts as shorter than any other prefix.
const AllTopics = "*"

// Policy has the rules and budgets for the topics with one prefix. The zero value of a field sets no rule. Its JSON is
// stored in the metadata, and is part of the admin protocol.
type Policy struct {
	// Prefix is the beginning of the topics' names, or AllTopics.
	Prefix      string `json:"prefix"`
	Owner       string `json:"owner,omitempty"`
	Description string `json:"description,omitempty"`
	// NamePattern is a regular expression that the whole name of a new topic must match.
	NamePattern          string `json:"name_pattern,omitempty"`
	MinReplicationFactor int    `json:"min_replication_factor,omitempty"`
	// Bounds limits the effective values of topic configs, by name.
	Bounds map[string]Bound `json:"bounds,omitempty"`
	// Defaults are set on a new topic that does not set them itself.
	Defaults map[string]string `json:"defaults,omitempty"`
	// MaxPartitions is the budget for the partitions of all topics with the prefix.
	MaxPartitions int `json:"max_partitions,omitempty"`
	// MaxBytes is the budget for the sum of retention.bytes over those partitions. Replicas are not counted.
	MaxBytes int64        `json:"max_bytes,omitempty"`
	Protect  []Protection `json:"protect,omitempty"`
	// Exempt has regular expressions for whole names. No rule on retention or truncation applies to these topics.
	Exempt []string `json:"exempt,omitempty"`
}

// Protection is a kind of change that a policy forbids.
type Protection string

// The protections.
const (
	Deletion   Protection = "deletion"
	Truncation Protection = "truncation"
	// Retention forbids every config change that lets a topic remove records sooner.
	Retention     Protection = "retention"
	CleanupPolicy Protection = "cleanup_policy"
)

// Protections lists all protections, in the order in which they are shown.
var Protections = []Protection{Deletion, Truncation, Retention, CleanupPolicy}

// The limits on a policy's size. Texts are counted in bytes.
const (
	maxPrefix      = 249 // the length of the longest topic name
	maxOwner       = 200
	maxDescription = 500
	maxPattern     = 1000
	maxExempt      = 32
	maxEncoded     = 16 << 10
)

var validPrefix = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// CheckPrefix returns an error unless prefix is AllTopics, or a topic's name can begin with it.
func CheckPrefix(prefix string) error {
	if prefix == AllTopics || validPrefix.MatchString(prefix) && len(prefix) <= maxPrefix {
		return nil
	}
	return fmt.Errorf("%.80q is not a prefix of topic names: write it without a wildcard, such as payments., or write * for all topics", prefix)
}

// Check returns an error if the policy is malformed or contradicts itself.
func (p Policy) Check() error {
	if err := CheckPrefix(p.Prefix); err != nil {
		return err
	}

	for _, check := range []func() error{p.checkTexts, p.checkPatterns, p.checkLimits, p.checkConfigs} {
		if err := check(); err != nil {
			return err
		}
	}

	if size := len(p.String()); size > maxEncoded {
		return fmt.Errorf("the policy has %d bytes, and at most %d are allowed", size, maxEncoded)
	}
	return nil
}

func (p Policy) checkTexts() error {
	if err := checkText("owner", p.Owner, maxOwner); err != nil {
		return err
	}
	return checkText("description", p.Description, maxDescription)
}

// checkText rejects control characters, because the text reaches terminals and logs in error messages.
func checkText(field, text string, most int) error {
	if len(text) > most || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return fmt.Errorf("%s must be one line of text with at most %d bytes", field, most)
	}
	return nil
}

func (p Policy) checkPatterns() error {
	if err := checkPattern("name_pattern", p.NamePattern); err != nil {
		return err
	}

	if len(p.Exempt) > maxExempt || slices.Contains(p.Exempt, "") {
		return fmt.Errorf("exempt takes up to %d patterns, none of them empty", maxExempt)
	}
	for _, pattern := range p.Exempt {
		if err := checkPattern("exempt", pattern); err != nil {
			return err
		}
	}
	return nil
}

func checkPattern(field, pattern string) error {
	if err := checkText(field, pattern, maxPattern); err != nil {
		return err
	}
	if err := patterns.Check(pattern); err != nil {
		return fmt.Errorf("%s: %w: write a regular expression for the whole name, such as '.*-changelog'", field, err)
	}
	return nil
}

func (p Policy) checkLimits() error {
	if p.MinReplicationFactor < 0 || p.MaxPartitions < 0 || p.MaxBytes < 0 {
		return errors.New("min_replication_factor, max_partitions and max_bytes can't be negative: leave one out to set no limit")
	}

	for _, protection := range p.Protect {
		if !slices.Contains(Protections, protection) {
			return fmt.Errorf("protect takes deletion, truncation, retention and cleanup_policy, but not %.80q", protection)
		}
	}
	return nil
}

func (p Policy) checkConfigs() error {
	for _, name := range slices.Sorted(maps.Keys(p.Bounds)) {
		if err := p.Bounds[name].check(name); err != nil {
			return fmt.Errorf("bounds: %w", err)
		}
	}

	if err := config.ValidateTopic(p.Defaults, config.Layers{}); err != nil {
		return fmt.Errorf("defaults: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Defaults)) {
		value := p.Defaults[name]
		if err := checkText("the default of "+name, value, maxPattern); err != nil {
			return err
		}
		if bound := p.Bounds[name]; !bound.admits(name, normalized(name, value)) {
			return fmt.Errorf("the default %s=%s is outside its bound, which is %s", name, Show(name, value), bound.Describe(name))
		}
	}
	return nil
}

// Protects reports whether the policy has a protection.
func (p Policy) Protects(from Protection) bool { return slices.Contains(p.Protect, from) }

// Matches reports whether a topic's name has the policy's prefix.
func (p Policy) Matches(topic string) bool {
	return !isInternal(topic) && (p.Prefix == AllTopics || strings.HasPrefix(topic, p.Prefix))
}

// String returns the policy as JSON.
func (p Policy) String() string {
	text, _ := json.Marshal(p) // Encoding strings and integers can't fail.
	return string(text)
}

// internalTopics hold the state of groups, transactions and schemas. No policy applies to them.
var internalTopics = []string{"__consumer_offsets", "__transaction_state", "_schemas"}

func isInternal(topic string) bool { return slices.Contains(internalTopics, topic) }
