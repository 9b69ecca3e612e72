package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	earlierIncarnationsName = "earlier" // the file with the node's previous incarnations
	maxEarlierIncarnations  = 64        // number of incarnations that are kept
)

// SetAsideEarlier handles a log directory that belongs to a previous incarnation of this node: its disk was
// not mounted when the node rejoined the cluster, and now is. The old log lacks everything acknowledged
// since, so it is moved aside, and removed when the node has caught up. If the directory belongs to anything
// else, it is not touched and foreign is returned.
func SetAsideEarlier(fs log.FS, dir string, logger *slog.Logger, foreign *log.ForeignError) error {
	if foreign.Mixed {
		return foreign
	}
	identity, err := readIdentity(fs, dir)
	if err != nil {
		return errors.Join(foreign, err)
	}
	earlier, err := identity.earlierIncarnations(fs, dir)
	if err != nil {
		return errors.Join(foreign, err)
	}
	if !slices.Contains(earlier, foreign.Found) {
		return foreign
	}
	name := backupName(&identityFile{Incarnation: foreign.Found})
	if err := moveInto(fs, fs.PathJoin(dir, "log"), name); err != nil {
		return fmt.Errorf("move the log of a previous incarnation to backup: %w", err)
	}
	logger.Warn("log directory belongs to a previous incarnation of this node: moved to backup, which is removed when the node has caught up",
		"backup", fs.PathJoin(dir, "log", name))
	return nil
}

// earlierIncarnations returns the known previous incarnations of this node.
func (f *identityFile) earlierIncarnations(fs log.FS, dir string) ([][16]byte, error) {
	var incarnations [][16]byte
	for _, m := range f.members {
		if m.Node == f.Node && m.Incarnation != f.Incarnation {
			incarnations = append(incarnations, m.Incarnation)
		}
	}
	b, err := readFile(fs, fs.PathJoin(dir, earlierIncarnationsName), 16*maxEarlierIncarnations+4)
	if errors.Is(err, iofs.ErrNotExist) {
		return incarnations, nil
	}
	if err != nil {
		return nil, err
	}
	if len(b)%16 != 4 || record.Castagnoli(0, b[:len(b)-4]) != binary.LittleEndian.Uint32(b[len(b)-4:]) {
		return incarnations, nil // the list is an optimization, so a damaged one is ignored
	}
	for b = b[:len(b)-4]; len(b) > 0; b = b[16:] {
		incarnations = append(incarnations, [16]byte(b))
	}
	return incarnations, nil
}

// addEarlierIncarnation adds the current incarnation to the list, before it is replaced.
func (f *identityFile) addEarlierIncarnation(fs log.FS, dir string) error {
	incarnations, err := f.earlierIncarnations(fs, dir)
	if err != nil {
		return err
	}
	if incarnations = append(incarnations, f.Incarnation); len(incarnations) > maxEarlierIncarnations {
		incarnations = incarnations[len(incarnations)-maxEarlierIncarnations:]
	}
	var b []byte
	for _, incarnation := range incarnations {
		b = append(b, incarnation[:]...)
	}
	return writeFile(fs, fs.PathJoin(dir, earlierIncarnationsName), binary.LittleEndian.AppendUint32(b, record.Castagnoli(0, b)))
}
