package backup_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/backup"
)

func TestForgottenChainKeepsNeededErasures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSecret(t)
		name := c.chains()[0].Name
		route, older := "/v1/backup/chains/"+name, c.createBackup()
		c.erase("person", 1)
		c.append("s", "1")
		time.Sleep(lossLimit)
		c.wantResponse(http.MethodDelete, route, "add --delete")
		c.wantResponse(http.MethodDelete, route+"?withErased=true", "no effect")
		c.wantResponse(http.MethodDelete, "/v1/backup/chains/slices?delete=true", "not the name of a chain")
		c.wantResponse(http.MethodDelete, route+"?delete=true", `"keptErasures":true`)
		disk, _ := c.restoreChain(older)
		c.wantErasedOn(disk, "secret")
		time.Sleep(lossLimit)
		c.wantHealth("healthy")
		c.restore(time.Time{}).want("s", "1")
		c.wantResponse(http.MethodDelete, route+"?delete=true&withErased=true", `"keptErasures":false`)
		c.wantResponse(http.MethodDelete, route, "knows no chain")
		if log := c.Output(1).String(); !strings.Contains(log, "administrative change") || !strings.Contains(log, "withErased") {
			t.Errorf("the deletion is not recorded: %s", log)
		}
	})
}

func TestSharedCopiesOutlastTheLastChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1, shortRetention)
		time.Sleep(6 * time.Minute)
		c.StopAll()
		chains := c.chains()
		for i, chain := range chains {
			c.wantTiered("", time.Time{}, "secret kept", 3, 0)
			done, err := backup.Forget(t.Context(), c.store, backup.Forgetting{Chain: chain.Name, Delete: true})
			if c.check(err); done.KeptSlices != (i == len(chains)-1) || len(c.keys("slices/")) == 0 {
				t.Fatalf("%+v has left %v", done, c.keys(""))
			}
		}
		_, err := backup.Forget(t.Context(), c.store, backup.Forgetting{Chain: chains[0].Name, WithSlices: true})
		c.check(err)
		if left := c.keys(""); len(chains) < 2 || len(left) > 0 {
			t.Errorf("%d chains have left %v", len(chains), left)
		}
	})
}

func TestRestoreStopsAtAnErasureThatItCannotApply(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withSecret(t)
		c.check(c.client.CreateTopics(t.Context(), client.EventStoreTopic("copy", 1)))
		stream := c.client.Stream("copy", "person")
		_, err := stream.Append(t.Context(), client.ExpectAny, client.Event{ID: "secret", Type: "told", Source: "/test"})
		c.check(err)
		_, err = stream.Erase(t.Context(), client.ExpectAny, 1)
		c.check(err)
		time.Sleep(lossLimit)
		if _, err := c.tryRestore(at); !strings.Contains(fmt.Sprint(err), "Unerased") {
			t.Errorf("the restore returned %v", err)
		}
	})
}
