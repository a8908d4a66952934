package expiry

import (
	"log/slog"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// jumpedWall is the time of a node whose machine has just jumped a year ahead.
type jumpedWall struct{ right time.Time }

func (w jumpedWall) Now() time.Time      { return w.right.AddDate(1, 0, 0) }
func (w jumpedWall) Latest() time.Time   { return w.Now() }
func (w jumpedWall) Likely() time.Time   { return w.right }
func (w jumpedWall) Earliest() time.Time { return w.right }
func (w jumpedWall) Expiry() time.Time   { return w.right }

type fixedImage struct{ img *metadata.Image }

func (f fixedImage) Image() *metadata.Image { return f.img }

func TestAWrongClockExpiresNoCertificate(t *testing.T) {
	now := time.Unix(2e9, 0)
	img := metadata.Empty()
	img.Nodes[1] = &metadata.Node{ID: 1}
	img.Nodes[2] = &metadata.Node{ID: 2}

	m := New(Config{
		Node: 1, Clock: clock.WithWall(clock.System{}, jumpedWall{now}), Logger: slog.New(slog.DiscardHandler),
		Metadata: fixedImage{img}, OnAvoided: func(bool) {},
	})
	m.times = map[int32]Times{1: {"A": now.Add(time.Hour)}, 2: {"A": now.Add(-time.Hour)}}
	m.check()
	if got := m.Expired(); len(got) != 1 || got[0].Node != 2 {
		t.Errorf("the expired certificates are %+v", got)
	}
}
