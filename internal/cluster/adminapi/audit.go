package adminapi

import "github.com/chronik-go/chronik/internal/auth/audit"

// AuditDeclarations returns what each tag adds to the audit log, beyond the entries of the API that carries it.
func AuditDeclarations() map[uint32]audit.Declaration {
	return map[uint32]audit.Declaration{
		AbandonTag:     audit.Logs(audit.DirectoryAbandoned),
		BucketTag:      audit.Logs(audit.BackupCommand),
		DiagnosticsTag: audit.Logs(audit.FileCollected),
		ErasureTag:     audit.Logs(audit.ErasureBegun),
		LinksTag:       audit.Logs(audit.LinkCommand),
		PoliciesTag:    audit.Logs(audit.PolicySet, audit.PolicyDeleted),
		SkipTag:        audit.Logs(audit.MemberRemoved),
		RevocationsTag: audit.Logs(audit.CertificatesRevoked, audit.RevocationUndone),
		UncleanTag:     audit.Logs(audit.UncleanElection),

		ConnectionsTag:    audit.Logs(audit.ClientsDisconnected),
		PasswordChangeTag: audit.Logs(audit.CredentialChanged),

		DeletionsTag: audit.Exempt("it changes nothing, and a policy's refusal is logged as that of a dry run"),
		PasswordTag:  audit.Exempt("it changes nothing, and a mismatch is logged as an authentication failure"),
		RelayTag:     audit.Exempt("the named node logs each relayed request"),

		AllPartitionsTag: audit.ReadOnly,
		CallerTag:        audit.ReadOnly,
		ClaimsTag:        audit.ReadOnly,
		ClientsTag:       audit.ReadOnly,
		ContainmentTag:   audit.ReadOnly,
		DamagedTag:       audit.ReadOnly,
		DeadLetterTag:    audit.ReadOnly,
		HealthTag:        audit.ReadOnly,
		IdleTag:          audit.ReadOnly,
		JobsTag:          audit.ReadOnly,
		ListenerGapsTag:  audit.ReadOnly,
		NotesTag:         audit.ReadOnly,
		PlacementTag:     audit.ReadOnly,
		QueueLimitTag:    audit.ReadOnly,
		RebalancesTag:    audit.ReadOnly,
		SchemaFloorTag:   audit.ReadOnly,
		SigningKeysTag:   audit.ReadOnly,
		SuperOnlyTag:     audit.ReadOnly,
		TimeLagsTag:      audit.ReadOnly,
		TroublesTag:      audit.ReadOnly,
		UndecidedTag:     audit.ReadOnly,
	}
}
