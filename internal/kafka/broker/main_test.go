package broker

import (
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/leaktest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestMain(m *testing.M) {
	long.Together(8)
	leaktest.Main(m)
}
