//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// dateLayouts has Go's layouts for the conversions of date.
var dateLayouts = map[string]string{
	"%Y": "2006", "%y": "06", "%m": "01", "%d": "02", "%e": "_2", "%j": "002", "%H": "15", "%M": "04", "%S": "05", "%F": time.DateOnly, "%T": time.TimeOnly,
	"%a": "Mon", "%A": "Monday", "%b": "Jan", "%B": "January", "%z": "-0700", "%:z": "-07:00", "%Z": "MST", "%%": "%",
}

func date(args []string) error {
	if i := slices.Index(args, "-Iseconds"); i >= 0 {
		args[i] = "+%FT%T%:z"
	}
	utc := pflag.BoolP("utc", "u", false, "use UTC")
	iso := pflag.BoolP("iso-8601", "I", false, "print the day, or as -Iseconds also the time")
	given := pflag.StringP("date", "d", "now", "the time to print, as @SECONDS")
	format := "%a %b %e %T %Z %Y"
	switch args = operands(args, 0); {
	case len(args) == 1 && strings.HasPrefix(args[0], "+"):
		format = args[0][1:]
	case len(args) > 0:
		return errors.New("only one +FORMAT is supported")
	case *iso:
		format = "%F"
	}
	at := time.Now()
	if *given != "now" {
		digits, ok := strings.CutPrefix(*given, "@")
		seconds, err := strconv.ParseInt(digits, 10, 64)
		if !ok || err != nil {
			return errors.New("-d supports only @SECONDS")
		}
		at = time.Unix(seconds, 0)
	}
	if *utc {
		at = at.UTC()
	}
	text, err := formatDate(at, format)
	if err == nil {
		_, err = fmt.Println(text)
	}
	return err
}

func formatDate(at time.Time, format string) (text string, err error) {
	nanos := fmt.Sprintf("%09d", at.Nanosecond())
	numbers := map[string]string{"%s": fmt.Sprint(at.Unix()), "%N": nanos, "%3N": nanos[:3]}
	text = regexp.MustCompile(`%[-_:\d]*.`).ReplaceAllStringFunc(format, func(conversion string) string {
		value := cmp.Or(numbers[conversion], at.Format(dateLayouts[conversion]))
		if value == "" {
			err = fmt.Errorf("%s is not supported", conversion)
		}
		return value
	})
	return text, err
}
