package framework_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// shelf returns a read model with the beans of each jar of a topic, and with their total.
func shelf(topic string) *framework.ReadModel[int] {
	m := framework.NewReadModel[int](topic + "-shelf")
	framework.ProjectEach(m, topic, "jar.filled",
		func(at framework.Envelope, _ jar) []string { return []string{at.Key, "total"} },
		func(row *framework.Row[int], _ framework.Envelope, e jar) { row.State += e.Beans })
	framework.Index(m, "by-beans", func(beans int) (string, int) { return "all", beans })
	return m
}

func TestListsOverHTTP(t *testing.T) {
	type label struct {
		Owner string
		Name  personal.Value[string] `personal:"stream"`
	}
	labelled, labels := jars("jars"), framework.NewReadModel[label]("labels")
	framework.Event(labelled, "labelled", func(*jar, label) {})
	framework.Command(labelled, "label", func(d *framework.Decider, _ jar, e label) error { return d.Append(e) })
	framework.Project(labels, "jars", "labelled", nil, func(s *label, e label) { *s = e })
	framework.Index(labels, "by-owner", func(s label) (string, int) { return s.Owner, 0 })
	cluster, program := testcluster.Embedded(t, 1), pantry{components: []framework.Component{labelled, shelf("jars"), labels}}
	caller := web.NewClient(serveComponent(t, program, cluster), nil)
	defer caller.Close()

	wantResponse(t, caller, fillJar("a", "1", `{"Beans":9}`), 200, "")
	wantResponse(t, caller, fillJar("b", "1", `{"Beans":2}`), 200, "")
	call := fillJar("a", "2", `{"Owner":"o/1","Name":"Ann"}`)
	call.Path = "/jars/a/label"
	token := map[string]string{"Consistency-Token": wantResponse(t, caller, call, 200, "")}
	const list = "/jars-shelf/by-beans/all"
	var first framework.Page[int]
	wantResponse(t, caller, web.Call{Path: list + "?limit=2", Headers: token, Into: &first}, 200, `{"rows":[{"id":"b","state":2},{"id":"a","state":9}],"next":"`)
	for path, body := range map[string]string{
		list + "?after=" + first.Next:     `{"rows":[{"id":"total","state":11}]}`,
		list + "?order=desc&from=2&to=11": `{"rows":[{"id":"a","state":9},{"id":"b","state":2}]}`,
		"/labels/by-owner/o%2F1":          `"Name":"Ann"`,
		"/labels/by-owner/o":              `{"rows":[]}`,
	} {
		wantResponse(t, caller, web.Call{Path: path, Headers: token}, 200, body)
	}
	for query, detail := range map[string]string{
		"limit=0": "1 to 1000", "order=up": "asc or desc", "from=x": "a number", "beans=2": "no parameter",
		"after=x": "cursor", "order=desc&after=" + first.Next: "cursor",
	} {
		wantResponse(t, caller, web.Call{Path: list + "?" + query}, 400, detail)
	}
	wantResponse(t, caller, web.Call{Path: list, Headers: map[string]string{"Consistency-Token": "other:1"}}, 400, "Consistency-Token")

	if _, err := connect(t, cluster.ClientConfig()).Stream("jars", "a").Erase(t.Context(), client.ExpectAny, client.End); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/jars-shelf/a", "/labels/a"} {
		testcluster.Eventually(t, path+" is erased", func(ctx context.Context) error {
			if response, _ := caller.Do(ctx, web.Call{Path: path}); response.Status != http.StatusGone {
				return fmt.Errorf("status %d", response.Status)
			}
			return nil
		})
	}
	wantResponse(t, caller, web.Call{Path: list}, 200, `{"rows":[{"id":"b","state":2},{"id":"total","state":2}]}`)
	wantResponse(t, caller, web.Call{Path: "/labels/by-owner/o%2F1"}, 200, `{"rows":[]}`)
	wantRunOf(t, program, "rebuild --service "+caller.Address(), 0, "equal")
}

func TestRebuildNamesTheOrderOfKeys(t *testing.T) {
	var folds atomic.Int64
	count := func(s *int64, _ jar) { *s = folds.Add(1) }
	own, shared := framework.NewReadModel[int64]("own"), framework.NewReadModel[int64]("shared")
	framework.Project(own, "jars", "jar.filled", nil, count)
	framework.Project(shared, "jars", "jar.filled", func(string, jar) string { return "a" }, count)
	program := pantry{components: []framework.Component{jars("jars"), own, shared}}
	caller := web.NewClient(serveComponent(t, program, testcluster.Embedded(t, 1)), nil)
	defer caller.Close()
	token := map[string]string{"Consistency-Token": wantResponse(t, caller, fillJar("a", "1", `{"Beans":9}`), 200, "")}
	for name, text := range map[string]string{"own": "their arguments, and raise", "shared": "order between keys"} {
		wantResponse(t, caller, web.Call{Path: "/" + name + "/a", Headers: token}, 200, "")
		wantRunOf(t, program, "rebuild --component "+name+" --service "+caller.Address(), 1, text)
	}
}
