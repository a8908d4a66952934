// Package retried reports the tests that have failed and were run again. A pass at the second attempt does not explain
// the failure, so it must not look like any other pass.
package retried

import (
	"fmt"
	"os"
)

// fileVariable names the file in which .ci/run collects a step's reports, because go test hides the output of tests that
// pass. It lacks the prefix CHRONIK_, with which the servers that inherit it would take it for a setting.
const fileVariable = "CI_RETRIED_FILE"

// Report prints the names of tests that were run again, and adds them to the result of the CI step, if there is one.
// It panics if it can't, because the result would look better than it is.
func Report(names ...string) {
	for _, name := range names {
		fmt.Println("retried after a failure:", name)

		if err := record(name); err != nil {
			panic(fmt.Sprintf("%s: %v", fileVariable, err))
		}
	}
}

func record(name string) error {
	path := os.Getenv(fileVariable)
	if path == "" {
		return nil
	}

	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()

	_, err = fmt.Fprintln(file, name)
	return err
}
