package change

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestAPrintedConfigValueCanBeTypedBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 131))
	numeric := func(d *config.Def) bool { return d.Type == config.Int || d.Type == config.Long }

	for _, table := range []*config.Table{config.Topics, config.Brokers, config.Groups} {
		for _, name := range table.Names(numeric) {
			numbers := []int64{-1, 0, 1, 24, 999, 1000, 1024, 86_400_000, 1<<63 - 1}
			for range 20 {
				numbers = append(numbers, random.Int64()>>random.IntN(63))
			}

			for _, n := range numbers {
				value := strconv.FormatInt(n, 10)
				typed := TypedValue(table, name, value)
				if back, err := ParseConfigValue(table, name, typed); back != value || err != nil {
					t.Errorf("%s=%s is printed as %s, which is read as %q, %v", name, value, typed, back, err)
				}
			}
		}
	}
}
