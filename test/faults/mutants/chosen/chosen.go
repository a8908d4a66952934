// Package chosen tells the code that mutants.Switches writes which mutant to run.
package chosen

import "os"

// Variable is the name of the environment variable that chooses a mutant.
const Variable = "CHRONIK_MUTANT"

// ID is the chosen mutant's id, or "".
var ID = os.Getenv(Variable)
