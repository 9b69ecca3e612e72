package clients

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// installed returns the directory in which the script install has put a client.
func installed(t *testing.T, name string) string {
	t.Helper()
	skipIfShort(t)
	base := os.Getenv("STELA_CLIENTS")
	if base == "" {
		base = filepath.Join(os.Getenv("HOME"), ".cache", "stela-clients")
	}
	dir := filepath.Join(base, name)
	if _, err := os.Stat(filepath.Join(dir, ".installed")); err != nil {
		missing(t, name, fmt.Errorf("run 'make setup': %w", err))
	}
	return dir
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a client in another language; runs in `make clients`")
	}
}

// kcat returns the path of kcat.
func kcat(t *testing.T) string {
	t.Helper()
	skipIfShort(t)
	path, err := exec.LookPath("kcat")
	if err != nil {
		missing(t, "kcat", fmt.Errorf("run 'make setup': %w", err))
	}
	return path
}

// kafkajs returns a directory with this module's scripts and their packages.
func kafkajs(t *testing.T) string {
	t.Helper()
	packages, dir := filepath.Join(installed(t, "kafkajs"), "node_modules"), t.TempDir()
	article, err := os.ReadFile("../../cmd/internal/demo/snippet/order.mjs")
	err = errors.Join(err,
		os.CopyFS(dir, os.DirFS("kafkajs")),
		os.WriteFile(filepath.Join(dir, "order.mjs"), article, 0o600),
		os.Symlink(packages, filepath.Join(dir, "node_modules")))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// librdkafka returns a Python with confluent-kafka.
func librdkafka(t *testing.T) string {
	t.Helper()
	return filepath.Join(installed(t, "librdkafka"), "bin", "python3")
}

// kafkaPython returns a Python with one release of kafka-python.
func kafkaPython(t *testing.T, version string) string {
	t.Helper()
	return filepath.Join(installed(t, "kafka-python-"+version), "bin", "python3")
}

// javaLibraries returns the class path of an installed set of libraries.
func javaLibraries(t *testing.T, name string) string {
	t.Helper()
	return filepath.Join(installed(t, name), "lib", "*")
}

// javaClient returns the class path of a program in the folder java, compiled against one release of Kafka's client.
func javaClient(t *testing.T, version, program string) string {
	t.Helper()
	return compileJava(t, javaLibraries(t, "java-"+version), program)
}

// compileJava returns a class path that begins with a program in the folder java.
func compileJava(t *testing.T, libraries, program string) string {
	t.Helper()
	classes := t.TempDir()
	command(t, nil, "", "javac", "-nowarn", "-cp", libraries, "-d", classes, "java/"+program+".java")
	return classes + string(os.PathListSeparator) + libraries
}
