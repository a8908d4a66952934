package main

import "testing"

func TestNamesOfLicenceFiles(t *testing.T) {
	for name, want := range map[string]bool{
		"LICENSE": true, "LICENSE.txt": true, "LICENSE-APACHE": true, "LICENSE_MIT": true, "licence.md": true, "NOTICE": true,
		"README.md": false, "licensee": false,
	} {
		if got := licenceName.MatchString(name); got != want {
			t.Errorf("%s is a licence: %v, want %v", name, got, want)
		}
	}
}
