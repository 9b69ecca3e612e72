package admin

import (
	"strings"
	"testing"
)

func TestRackWarning(t *testing.T) {
	healthy, degraded := Diagnosis{Status: Healthy, Summary: "Ready."}, Diagnosis{Status: Degraded}
	for list, want := range map[string]string{
		"a": "Ready.", "a,a": "Ready.", ",,": "Ready.", "a,b,c": "Ready.", "a,a,b,b,c": "Ready.",
		"a,b,b": `Ready, but rack "b" has 2 of`, "a,a,a": `Ready, but rack "a" has 3 of`, "a,b,c,c": `Ready, but rack "c" has 2 of`,
	} {
		racks := strings.Split(list, ",")
		if got := warnAboutRacks(healthy, racks); got.Status != Healthy || !strings.HasPrefix(got.Summary, want) {
			t.Errorf("racks %s: got %+v, want %q", list, got, want)
		}
		if got := warnAboutRacks(degraded, racks); got != degraded {
			t.Errorf("racks %s: a more serious problem became %+v", list, got)
		}
	}
}
