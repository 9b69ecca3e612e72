package examples_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/tests/testcluster"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// filesWith returns the files below a directory that contain a secret, as it is or in base64.
func filesWith(t *testing.T, dir string, secret []byte) (found []string) {
	t.Helper()
	// The base64 of a secret inside a longer value depends on its position modulo three.
	forms := [][]byte{secret}
	for skip := range 3 {
		rest := secret[skip:]
		forms = append(forms, base64.StdEncoding.AppendEncode(nil, rest[:len(rest)/3*3]))
	}
	succeed(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		if slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Contains(content, form) }) {
			found = append(found, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // The running programs remove files.
			return nil
		}
		return err
	}))
	return found
}

func mailOf(ctx context.Context, log *client.Client, event client.Event) (string, error) {
	keys := personal.NewKeys(log, personal.DefaultTopic)
	var joined struct{ Mail personal.Value[string] }
	if err := keys.Unmarshal(ctx, event.Data, &joined); err != nil {
		return "", err
	}
	return joined.Mail.Get()
}

func TestForgetOnThreeNodes(t *testing.T) {
	const mail = "augusta.lovelace@example.com"
	program, root, ctx := build(t, "members"), t.TempDir(), t.Context()
	dir := func(name any) string { return filepath.Join(root, fmt.Sprint(name)) }
	cluster := testcluster.Embedded(t, 3, func(c *server.Config) { c.Storage, c.Data = nil, dir(c.Node) })
	log, err := client.New(cluster.ClientConfig())
	succeed(t, err)
	defer log.Close()
	var instances []*instance
	for _, name := range []string{"first", "second"} {
		i := &instance{program: program, cluster: cluster, address: testport.Address(t), data: dir(name)}
		i.start(t)
		instances = append(instances, i)
	}
	wantMail := func(member, want string) {
		t.Helper()
		for _, i := range instances {
			testcluster.Eventually(t, "the mail address of "+member, func(context.Context) error {
				if r := i.get(t, member, ""); string(r.Mail) != want || !r.Welcomed {
					return fmt.Errorf("status %d, welcomed %t: %s", r.status, r.Welcomed, r.Mail)
				}
				return nil
			})
		}
	}
	join := func(member, id string) {
		t.Helper()
		if r := retry(t, func(ctx context.Context) (response, error) {
			return instances[0].post(ctx, member+"/join", id, `{"mail":"`+mail+`"}`)
		}); r.status != http.StatusOK {
			t.Fatalf("join: %+v", r)
		}
		wantMail(member, `"`+mail+`"`)
	}
	wantAbsent := func(what string, secret []byte) {
		t.Helper()
		if found := filesWith(t, root, secret); len(found) > 0 {
			t.Errorf("%s is in %v", what, found)
		}
	}
	run := func(want string, args ...string) {
		t.Helper()
		limited, cancel := context.WithTimeout(ctx, testcluster.Timeout)
		defer cancel()
		if out, err := exec.CommandContext(limited, program, args...).CombinedOutput(); !strings.Contains(string(out), want) {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	join("m1", "1")
	join("m2", "1")
	joined, err := log.Stream("members", "m1").All(ctx)
	succeed(t, err)
	joined = joined[1:] // The first record starts the welcome mail.
	if got, err := mailOf(ctx, log, joined[0]); got != mail {
		t.Errorf("got %q, %v", got, err)
	}
	keyEvents, err := log.Stream(personal.DefaultTopic, "m1").All(ctx)
	succeed(t, err)
	var stored struct{ Key []byte }
	succeed(t, json.Unmarshal(keyEvents[0].Data, &stored))
	for name, secret := range map[any][]byte{1: stored.Key, 2: stored.Key, 3: stored.Key, "first": []byte("$personal"), "second": []byte("$personal")} {
		testcluster.Eventually(t, "the nodes have the key, and the instances the ciphertext", func(context.Context) error {
			if len(filesWith(t, dir(name), secret)) == 0 {
				return fmt.Errorf("not in %v", name)
			}
			return nil
		})
	}
	wantAbsent("the plaintext", []byte(mail))
	operations := framework.NewClient(instances[0].address, nil)
	before, err := operations.Digest(ctx, "")
	succeed(t, err)

	run("never had a key", "forget", "--person", "m3", "--http", cluster.HTTP(1))
	for node := 2; node <= 3; node++ {
		run(`forgot "m1"`, "forget", "--person", "m1", "--http", cluster.HTTP(node))
		wantAbsent("the key", stored.Key)
	}
	if _, err := mailOf(ctx, log, joined[0]); !errors.Is(err, personal.ErrForgotten) {
		t.Errorf("a copy of the event: %v", err)
	}
	wantMail("m1", `{"$forgotten":true}`)
	wantMail("m2", `"`+mail+`"`)
	run("equal to the live state", "rebuild", "--service", instances[0].address)
	if after, err := operations.Digest(ctx, ""); after != before {
		t.Errorf("the digest has changed from %v to %v: %v", before, after, err)
	}
	run(`forgot "m1"`, "forget", "--person", "m1", "--wait-only", "--http", cluster.HTTP(1))
	join("m1", "2")
	run("has a newer key", "forget", "--person", "m1", "--wait-only", "--http", cluster.HTTP(1))
	run("not a stream of keys", "forget", "--person", "m1", "--key-topic", "members", "--http", cluster.HTTP(1))
	wantMail("m1", `"`+mail+`"`)
	run("use --key-topic personal-keys", "--key-topic", "mistyped", "--brokers", cluster.Kafka(1), "--http", cluster.HTTP(1), "--listen", "127.0.0.1:0", "--data", dir("third"))
	if ids, err := log.TopicIDs(ctx, "mistyped"); err != nil || len(ids) > 0 {
		t.Errorf("the mistyped topic: %v, %v", ids, err)
	}

	_, err = log.Stream("members", "m2").Erase(ctx, client.ExpectAny, client.End)
	succeed(t, err)
	r := retry(t, func(ctx context.Context) (response, error) { return instances[1].post(ctx, "m2/join", "2", "{}") })
	if read := instances[1].get(t, "m2", ""); r.Detail != framework.RefusalErased || read.status != http.StatusGone {
		t.Errorf("an erased stream: %+v, %+v", r, read)
	}
	for _, i := range instances {
		testcluster.Stop(t, i.process)
	}
	wantAbsent("the plaintext", []byte(mail))
}
