package policy

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func TestPatternsKeepNoMemory(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	before := heap()
	var all []*compiled
	for i := range 200 {
		p := compile(Policy{NamePattern: fmt.Sprintf(`team%d\.[\pL\pN._-]{1,240}`, i)})
		if !p.allowsName(fmt.Sprintf("team%d.orders", i)) || p.allowsName("orders") {
			t.Fatalf("%s matches the wrong names", p.NamePattern)
		}
		all = append(all, p)
	}

	if kept := heap() - before; kept > 1<<20 {
		t.Errorf("200 policies keep %d bytes", kept)
	}
	if !all[0].allowsName("team0.orders") {
		t.Error("a pattern does not match after a garbage collection")
	}
}

func TestAPatternThatTakesTooLongIsRejected(t *testing.T) {
	err := Policy{Prefix: "a", NamePattern: strings.Repeat("a{1000}", 100)}.Check()
	if err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("the error is %v", err)
	}
}
