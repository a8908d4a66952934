package policy

import (
	"regexp"
	"sync"
	"weak"

	"github.com/chronik-go/chronik/internal/base/patterns"
)

// pattern matches whole topic names. The garbage collector may drop its compiled form, because that of all policies
// together could exceed a node's memory.
type pattern struct {
	text string

	mu       sync.Mutex
	compiled weak.Pointer[regexp.Regexp]
}

// matches is false for a pattern that does not compile, which Policy.Check rejects.
func (p *pattern) matches(topic string) bool {
	p.mu.Lock()
	re := p.compiled.Value()
	if re == nil {
		re, _ = patterns.Compile(p.text)
		p.compiled = weak.Make(re)
	}
	p.mu.Unlock()

	return re != nil && re.MatchString(topic)
}
