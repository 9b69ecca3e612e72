package kafka

import "testing"

// TestEveryKeyHasItsAuditRule: whoever adds a key decides what the audit log tells about it.
func TestEveryKeyHasItsAuditRule(t *testing.T) {
	for i := range apiTable {
		if _, decided := auditedAPIs[apiTable[i].key]; !decided {
			t.Errorf("%s: say in auditedAPIs which administrative actions it has, or that it has none", apiTable[i].name)
		}
	}
}

func TestUnknownOutcomesAreNoRejections(t *testing.T) {
	for name, want := range map[string]bool{
		"": false, "UNKNOWN_OUTCOME": false, "REQUEST_TIMED_OUT": false, "NOT_CONTROLLER": false, "UNKNOWN_SERVER_ERROR": false,
		"UNKNOWN_TOPIC_OR_PARTITION": true, "DELEGATION_TOKEN_NOT_FOUND": true, "INVALID_CONFIG": true,
	} {
		if isRejection(name) != want {
			t.Errorf("%q: want %t", name, want)
		}
	}
}
