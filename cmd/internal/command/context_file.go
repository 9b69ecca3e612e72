package command

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/private"
)

// NoContext is the name that turns saved contexts off.
const NoContext = "none"

// A Context is a saved way to reach one cluster. Its keys in the file are the names of the flags.
type Context struct {
	Brokers      AddressList `yaml:"brokers,flow" json:"brokers"`
	HTTP         AddressList `yaml:"http,flow" json:"http"`
	Gateway      AddressText `yaml:"gateway,omitempty" json:"gateway,omitempty"`
	Certs        string      `yaml:"certs,omitempty" json:"certs,omitempty"`
	User         string      `yaml:"user,omitempty" json:"user,omitempty"`
	Mechanism    string      `yaml:"sasl-mechanism,omitempty" json:"saslMechanism,omitempty"`
	PasswordFile string      `yaml:"password-file,omitempty" json:"passwordFile,omitempty"`
	TokenFile    string      `yaml:"token-file,omitempty" json:"tokenFile,omitempty"`
	Password     string      `yaml:"password,omitempty" json:"-"` // Commands print the JSON form only.
}

// An AddressList is saved as a list. Like a flag in a config file, it may also be written as one address, or
// as several with commas between them.
type AddressList []string

// UnmarshalYAML implements yaml.Unmarshaler.
func (a *AddressList) UnmarshalYAML(node *yaml.Node) error {
	items := []string{node.Value}
	if node.Kind != yaml.ScalarNode {
		if err := node.Decode(&items); err != nil {
			return err
		}
	}
	*a = strings.Fields(strings.ReplaceAll(strings.Join(items, " "), ",", " "))
	return nil
}

// An AddressText is saved as a text, and may be written in any form of an AddressList.
type AddressText string

// UnmarshalYAML implements yaml.Unmarshaler.
func (a *AddressText) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind == yaml.ScalarNode {
		*a = AddressText(node.Value)
		return nil
	}
	var list AddressList
	err := list.UnmarshalYAML(node)
	*a = AddressText(strings.Join(list, ","))
	return err
}

// Contexts is the content of a user's file of contexts.
type Contexts struct {
	Path    string             `yaml:"-"` // "" if the user has no home directory
	Current string             `yaml:"current,omitempty"`
	Saved   map[string]Context `yaml:"contexts"`

	text []byte // of the file as it was read
}

var yamlLine = regexp.MustCompile(` line \d+`)

// ReadContexts reads the user's contexts. A missing file has none.
func ReadContexts(getenv func(string) (string, bool)) (*Contexts, error) {
	c := &Contexts{}
	if dir, ok := getenv("XDG_CONFIG_HOME"); ok && filepath.IsAbs(dir) {
		c.Path = filepath.Join(dir, "stela", "contexts.yaml")
	} else if home, ok := getenv("HOME"); ok && home != "" {
		c.Path = filepath.Join(home, ".config", "stela", "contexts.yaml")
	}
	// After su or sudo, HOME may name a directory that this user cannot enter.
	if _, err := os.Stat(c.Path); err != nil {
		return c, nil //nolint:nilerr // Write reports what is wrong with the path.
	}
	text, err := charset.ReadFile(c.Path)
	if err != nil {
		return nil, WithHint(fmt.Errorf("read contexts: %w", err), "fix the file, or use --context %s", NoContext)
	}
	if err := c.decode(text); err != nil {
		return nil, WithHint(err, "fix the file, or use --context %s", NoContext)
	}
	return c, nil
}

// decode reads all documents of a text, since a file that is joined from parts has --- between them.
func (c *Contexts) decode(text []byte) error {
	c.text, c.Saved = text, map[string]Context{}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	for {
		var part Contexts
		switch err := decoder.Decode(&part); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil: // The decoder's message quotes the file, which may hold passwords.
			return fmt.Errorf("%s%s: invalid YAML or an unknown key", c.Path, yamlLine.FindString(err.Error()))
		case part.Current != "" && c.Current != "" && part.Current != c.Current:
			return fmt.Errorf("%s has the key current twice", c.Path)
		}
		c.Current = cmp.Or(c.Current, part.Current)
		for _, name := range part.Names() {
			if _, twice := c.Saved[name]; twice {
				return fmt.Errorf("%s has the context %q twice", c.Path, name)
			}
			c.Saved[name] = part.Saved[name]
		}
	}
}

// Names returns the sorted names of the contexts.
func (c *Contexts) Names() []string { return slices.Sorted(maps.Keys(c.Saved)) }

// Find returns a context, or an error with the next step.
func (c *Contexts) Find(name string) (Context, error) {
	saved, ok := c.Saved[name]
	if !ok {
		return saved, WithHint(fmt.Errorf("there is no context %q", name), "see 'stela context list', or save it with 'stela context add'")
	}
	return saved, nil
}

// Write replaces the file in one step with one that only its owner can read.
func (c *Contexts) Write() error {
	if c.Path == "" {
		return WithHint(errors.New("there is no directory for contexts"), "set HOME or XDG_CONFIG_HOME")
	}
	if err := c.write(); err != nil {
		return fmt.Errorf("save contexts: %w", err)
	}
	return nil
}

func (c *Contexts) write() error {
	text, err := c.edited()
	if err != nil {
		return err
	}
	path, err := filepath.EvalSymlinks(c.Path) // A link into a directory of dotfiles stays a link.
	if errors.Is(err, fs.ErrNotExist) {
		path, err = c.Path, os.MkdirAll(filepath.Dir(c.Path), private.DirMode)
	}
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".contexts-") // Its mode is 0600.
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}
