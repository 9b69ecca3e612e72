package framework_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// billElm gives the stream "elm" a failing call and a timer.
func billElm(t *testing.T, caller *web.Client) {
	wantResponse(t, caller, commandCall("/bills/elm/bill", "1", "{}"), 200, "")
	wantResponse(t, caller, commandCall("/bills/elm/remind", "2", "3600"), 200, "")
	testcluster.Eventually(t, "the call fails", func(ctx context.Context) error {
		response, err := caller.Do(ctx, web.Call{Path: "/ops/calls?state=failing&component=bills"})
		if err == nil && !strings.Contains(string(response.Body), "connection refused") {
			err = errors.New(string(response.Body))
		}
		return err
	})
}

func TestCommandsForCallsAndTimers(t *testing.T) {
	program := pantry{components: []framework.Component{jars("jars"), newTill().entity(), shelf("jars")}}
	address := serveComponent(t, program, testcluster.Embedded(t, 1))
	caller := web.NewClient(address, nil)
	defer caller.Close()
	billElm(t, caller)
	wantResponse(t, caller, commandCall("/bills/oak/remind", "3", "7200"), 200, "")
	_, out := runProgram(t.Context(), program, "timers", "--json", "--stream", "elm", "--service", address)
	_, key, _ := strings.Cut(out, `"key":"`)
	key, _, _ = strings.Cut(key, `"`)
	for _, test := range []struct {
		line   string
		status int
		text   string
	}{
		{"calls", 0, "connection refused"},
		{"calls --name charge", 0, "1 listed"},
		{"calls --name chrage", 1, "it has: charge"},
		{"calls --state overdue", 2, "given-up"},
		{"calls --after x --component bills", 2, "no position"},
		{"timers --limit 1", 0, "--after"},
		{"timers move --help", 0, "timers move --stream 42"},
		{"timers cancel", 2, "--all"},
		{"timers cancel --all", 0, "2 would be cancelled"},
		{"timers move --name remind --to +1h", 0, "add --component bills --yes to act"},
		{"timers cancel --all --yes", 2, "--reason"},
		{"timers cancel --all --yes --reason r", 2, "--component"},
		{"timers move --all --to 2h", 2, "--to"},
		{"timers move --key " + key + " --to 2100-01-01T00:00:00Z --reason r", 0, "1 moved to 2100"},
		{"timers --stream elm", 0, "2100-01-01T00:00:00Z"},
		{"timers move --key " + key + " --to +48h --reason r", 0, "at 2100-01-03T00:00:00Z; its InputTime stays 20"},
		{"timers move --all --to +1h", 0, "will catch up"},
		{"timers cancel --stream elm --key " + key + " --reason r", 0, "1 cancelled"},
		{"timers cancel --stream elm --key " + key + " --reason r", 1, "it may have ended"},
		{"calls retry --all --yes --reason r --component bills", 0, "1 retried"},
		{"calls give-up --name charge --yes --reason r --component bills", 0, "1 given up"},
	} {
		wantRunOf(t, program, test.line+" --service "+address, test.status, test.text)
	}
	wantResponse(t, caller, web.Call{Path: "/ops/timers?component=bills&straem=elm"}, 400, "straem")
	for _, body := range []string{`{"name":"remind","customer":"elm"`, `{"name":"remind","stream":""`, `{"all":true,"to":"2100-01-01T00:00:00Z"`, `{"all":false`} {
		wantResponse(t, caller, commandCall("/ops/timers/cancel?component=bills", "", body+`,"reason":"r"}`), 400, "")
	}
	wantResponse(t, caller, web.Call{Path: "/ops/timers?component=bills"}, 200, "oak")
}

func TestCallsAndTimersNeedRead(t *testing.T) {
	cluster, folder, admin := securedCluster(t)
	address := serveComponent(t, pantry{components: []framework.Component{newTill().entity()}}, cluster, "--certs", folder)
	login := func(user string, onTopic ...kadm.ACLOperation) *web.Client {
		allow := func() *kadm.ACLBuilder {
			return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral)
		}
		_, userErr := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
		_, clusterErr := admin.CreateACLs(t.Context(), allow().Clusters().Operations(kadm.OpDescribe))
		_, topicErr := admin.CreateACLs(t.Context(), allow().Topics("bills").Operations(onTopic...))
		succeed(t, errors.Join(userErr, clusterErr, topicErr))
		config := cluster.Security.TLS.Clone()
		config.GetClientCertificate = nil
		caller := web.NewClient(address, nil, client.Security{TLS: config, User: user, Password: "secret"})
		t.Cleanup(caller.Close)
		return caller
	}
	ann, reader, blind := login("ann", kadm.OpAll), login("reader", kadm.OpRead), login("blind", kadm.OpAlter)
	billElm(t, ann)
	act := func(path, members string) web.Call {
		return commandCall("/ops/"+path, "", `{"reason":"r","operator":"somebody else",`+members+"}")
	}
	for _, path := range []string{"calls", "timers", "calls?stream=elm", "timers?name=other"} {
		wantResponse(t, blind, web.Call{Path: "/ops/" + path}, http.StatusForbidden, "need Read on topic bills")
	}
	wantResponse(t, blind, act("calls/retry", `"all":true,"preview":true`), http.StatusForbidden, "need Read")
	wantResponse(t, reader, web.Call{Path: "/ops/timers"}, 200, "elm")
	wantResponse(t, reader, act("timers/cancel", `"all":true`), http.StatusForbidden, "")
	// The response is the same whether or not the stream has anything pending.
	for _, path := range []string{"calls/retry", "timers/cancel"} {
		for _, stream := range []string{"elm", "oak"} {
			wantResponse(t, blind, act(path, `"stream":"`+stream+`"`), 200, `{"items":[],"changed":0,"hidden":true}`)
		}
	}
	wantResponse(t, ann, act("calls/give-up", `"all":true`), 200, `"changed":1`)

	log, records := connect(t, cluster.ClientConfig()), ""
	end, err := log.EndOffsets(t.Context(), "bills")
	succeed(t, err)
	succeed(t, log.Replay(t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		records += string(r.Value)
		return nil
	}}))
	if strings.Count(records, `"operator":"blind"`) != 2 || strings.Count(records, `"operator":"ann"`) != 1 {
		t.Errorf("the records do not name the logins: %s", records)
	}
}
