package httpapi

import "testing"

func TestPartialChangeIsNoRejection(t *testing.T) {
	var a auditor
	for _, status := range []int{400, 404, 409} {
		err := newProblem(status, "refused", "refused", "no")
		if before, after := a.isRejection(err), a.isRejection(afterEffect(err)); !before || after {
			t.Errorf("status %d is a rejection: %t before an effect, %t after one", status, before, after)
		}
	}
	if err := afterEffect(nil); err != nil {
		t.Errorf("a success became %v", err)
	}
}
