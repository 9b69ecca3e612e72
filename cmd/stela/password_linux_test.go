package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
)

// openTerminal returns both ends of a terminal: what a person uses, and what a program does.
func openTerminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("no terminal to test with: %v", err)
		}
		t.Skipf("NOT TESTED, no terminal: %v", err)
	}
	t.Cleanup(func() { _ = person.Close() })
	descriptor := int(person.Fd())
	number, err := unix.IoctlGetInt(descriptor, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(descriptor, unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = program.Close() })
	return person, program
}

// typeAnswers runs a command on a terminal. Whenever it asks for something, the next answer is typed. It returns all that the terminal
// shows.
func typeAnswers(t *testing.T, answers []string, args ...string) (shown string, err error) {
	t.Helper()
	person, program := openTerminal(t)
	screen := &testcluster.Output{}
	read := make(chan struct{})
	go func() { // ends when the program's end is closed
		defer close(read)
		b := make([]byte, 1024)
		for {
			n, err := person.Read(b)
			if err != nil {
				return
			}
			_, _ = screen.Write(b[:n])
		}
	}()
	cmd := exec.Command(binary(), args...)
	cmd.Env = process.Environment()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for i, answer := range answers {
		testcluster.Eventually(t, "a question", func(context.Context) error {
			if strings.Count(screen.String(), ": ") <= i {
				return fmt.Errorf("it shows %q", screen.String())
			}
			return hidesInput(program)
		})
		if _, err := person.WriteString(answer + "\n"); err != nil {
			t.Fatal(err)
		}
	}
	err = cmd.Wait()
	_ = program.Close()
	<-read
	return screen.String(), err
}

// hidesInput returns an error while a terminal shows what is typed.
func hidesInput(terminal *os.File) error {
	state, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err == nil && state.Lflag&unix.ECHO != 0 {
		err = errors.New("the terminal echoes")
	}
	return err
}

// TestPasswordsOnATerminal types passwords. They are asked for twice if they are new, and are never shown.
func TestPasswordsOnATerminal(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, "--auth", "optional")
	c.StartAll()
	for _, test := range []struct {
		line    string
		answers []string
		shows   string
		fails   bool
	}{
		{"user set alice", []string{"secret", "secret"}, "alice", false},
		{"user set alice", []string{"secret", "sceret"}, "the passwords differ", true},
		{"user set alice", []string{"", ""}, "the password is empty", true},
		{"topic list --user alice", []string{"secret"}, "TOPIC", false},
		{"topic list --user alice", []string{"sceret"}, "SASL_AUTHENTICATION_FAILED", true},
	} {
		shown, err := typeAnswers(t, test.answers, append(strings.Fields(test.line), "-b", c.Kafka(1))...)
		if (err != nil) != test.fails || !strings.Contains(shown, test.shows) || strings.Contains(shown, "cret") {
			t.Errorf("stela %s: %v, and the terminal shows %q", test.line, err, shown)
		}
	}
}
