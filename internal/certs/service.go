package certs

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
)

// serviceFile is the certificate of a program that serves clients beside the nodes.
const serviceFile = "service.pem"

// OpenService reads the certificates of such a program. Without one of its own it shows that of a node on its machine.
func OpenService(folder string, logger *slog.Logger) (*Certificates, error) {
	if name := filepath.Join(folder, serviceFile); exists(name) {
		return open(folder, name, true, logger)
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return nil, fmt.Errorf("certificates: %w", err)
	}
	node := slices.IndexFunc(files, func(file os.DirEntry) bool {
		matches, _ := filepath.Match("node*.pem", file.Name()) // the pattern is valid
		return matches
	})
	if node < 0 {
		return nil, fmt.Errorf("certificates: %s has neither %s nor the certificate of a node", folder, serviceFile)
	}
	return open(folder, filepath.Join(folder, files[node].Name()), true, logger)
}
