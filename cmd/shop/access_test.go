package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSecuredShop sets up a log that requires a login, and services on it, as docs/shop/README.md says. An order is refused until its user
// may place it.
func TestSecuredShop(t *testing.T) {
	s := newShop(t, 1)
	certificates, customer := filepath.Join(s.dir, "certs"), filepath.Join(s.dir, "customer")
	run := func(name string, args ...string) (said string, err error) {
		cmd := exec.Command(binary(name), args...)
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr, cmd.Dir = &out, &out, s.dir
		err = cmd.Run()
		return out.String(), err
	}
	must := func(name string, args ...string) {
		t.Helper()
		if said, err := run(name, args...); err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, said)
		}
	}
	must("stela", "cert", "--certs", certificates)
	must("stela", "cert", "--certs", certificates, "--service", "localhost,127.0.0.1")
	s.cluster.Flags = append(s.cluster.Flags, "--certs", certificates, "--auth", "required")
	s.cluster.Start(1)
	asAdmin := []string{"--certs", certificates, "--brokers", s.cluster.Kafka(1), "--http", s.cluster.HTTP(1)}
	password := filepath.Join(s.dir, "ada.txt")
	ca, err := os.ReadFile(filepath.Join(certificates, "ca.pem"))
	s.check(err)
	s.check(os.WriteFile(password, []byte("secret\n"), 0o600))
	s.check(os.Mkdir(customer, 0o755))
	s.check(os.WriteFile(filepath.Join(customer, "ca.pem"), ca, 0o600))

	s.roles["all"] = s.start("shop", append([]string{"up", "--certs", certificates}, s.common()...)...)
	s.await("the services", func() (string, error) {
		return run("shop", append([]string{"status", "--certs", certificates}, s.common()...)...)
	})
	must("stela", append([]string{"user", "set", "ada", "--new-password", password}, asAdmin...)...)

	submit := append([]string{"submit", "--sku", "BOOK", "--id", "1", "--certs", customer, "--user", "ada", "--password-file", password}, s.common()...)
	if said, err := run("shop", submit...); err == nil || !strings.Contains(said, "ada may not Write") || !strings.Contains(said, "stela acl allow") {
		t.Fatalf("an order without permission: %v\n%s", err, said)
	}
	if said, err := run("shop", append([]string{"submit", "--sku", "BOOK", "--certs", customer}, s.common()...)...); err == nil || !strings.Contains(said, "--password-file") {
		t.Fatalf("an order without a login: %v\n%s", err, said)
	}
	must("stela", append([]string{"acl", "allow", "ada", "write", "--topic", "order-commands"}, asAdmin...)...)
	must("stela", append([]string{"acl", "allow", "ada", "read", "--topic", "order-events"}, asAdmin...)...)
	s.await("an order with permission", func() (string, error) { return run("shop", append(submit, "--wait")...) })
}

// await repeats a command until it succeeds.
func (s *testShop) await(what string, run func() (string, error)) {
	s.t.Helper()
	s.cluster.Eventually(what, func(context.Context) error {
		if said, err := run(); err != nil {
			return fmt.Errorf("%w\n%s", err, said)
		}
		return nil
	})
}
