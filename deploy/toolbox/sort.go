//go:build unix

package main

import (
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

var leadingNumber = regexp.MustCompile(`^-?\d*\.?\d+`)

func sortLines(args []string) error {
	numeric := pflag.BoolP("numeric-sort", "n", false, "compare numbers")
	reverse := pflag.BoolP("reverse", "r", false, "reverse the order")
	unique := pflag.BoolP("unique", "u", false, "print only the first of equal lines")
	lines, err := readLines(operands(args, 0))
	if err != nil {
		return err
	}
	compare := strings.Compare
	if *numeric {
		numbers := map[string]*big.Rat{} // Ids and timestamps can have more digits than a float64 holds.
		for _, line := range lines {
			numbers[line], _ = new(big.Rat).SetString(cmp.Or(leadingNumber.FindString(strings.TrimSpace(line)), "0"))
		}
		compare = func(a, b string) int { return numbers[a].Cmp(numbers[b]) }
	}
	if *unique {
		slices.SortStableFunc(lines, compare)
		lines = slices.CompactFunc(lines, func(a, b string) bool { return compare(a, b) == 0 })
	} else {
		slices.SortFunc(lines, func(a, b string) int { return cmp.Or(compare(a, b), strings.Compare(a, b)) })
	}
	if *reverse {
		slices.Reverse(lines)
	}
	_, err = fmt.Print(joinLines(lines))
	return err
}
