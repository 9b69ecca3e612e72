package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stela-db/stela/internal/version"
)

// TestVersion checks the files that cannot import the version. With -update, it writes it to the manifests.
func TestVersion(t *testing.T) {
	const npm = `("name": "[^"]*stela[^"]*",\s*"version": ")`
	const maven = `(<artifactId>stela-client</artifactId>\s*<version>)`
	for file, before := range map[string]string{
		"packaging/helm/stela/Chart.yaml":     `(?m)(^(?:version|appVersion): "?)`,
		"client/java/pom.xml":                 maven,
		"client/java/README.md":               maven,
		"client/python/pyproject.toml":        `(?m)(^version = ")`,
		"client/typescript/package.json":      npm,
		"client/typescript/package-lock.json": npm,
	} {
		text, number := read(t, file), regexp.MustCompile(before+`[0-9.]+`)
		switch updated := number.ReplaceAllString(text, "${1}"+version.Number); {
		case !number.MatchString(text):
			t.Errorf("%s has no version", file)
		case *update:
			if err := os.WriteFile(filepath.Join(root, file), []byte(updated), 0o644); err != nil {
				t.Error(err)
			}
		case updated != text:
			t.Errorf("%s does not have version %s: run 'make docs'", file, version.Number)
		}
	}
	for _, page := range []string{"CHANGELOG.md", "docs/upgrading.md"} {
		if !regexp.MustCompile(`(?m)^## .*` + regexp.QuoteMeta(version.Number)).MatchString(read(t, page)) {
			t.Errorf("%s has no section for version %s", page, version.Number)
		}
	}
}
