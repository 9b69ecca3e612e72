package cli

import (
	"bufio"
	"context"
	"errors"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

// ReadPassword asks twice on a terminal, and otherwise takes the first line of standard input.
func (g *Globals) ReadPassword(ctx context.Context, prompt string) (string, error) {
	if !command.IsTerminal(g.In) {
		line, err := bufio.NewReader(charset.NewReader(g.In)).ReadString('\n')
		if _, wrong := charset.Decode([]byte(line)); wrong != nil || errors.Is(err, charset.ErrNotUTF8) {
			return "", command.Usagef("standard input: %w", charset.ErrNotUTF8)
		}
		if line = strings.TrimRight(line, "\r\n"); line == "" {
			return "", command.Usage(errors.Join(errors.New("standard input has no password in its first line"), err))
		}
		return line, nil
	}
	password, err := command.AskPassword(ctx, g.In, g.Err, prompt)
	if err != nil {
		return "", err
	}
	again, err := command.AskPassword(ctx, g.In, g.Err, "again: ")
	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", errors.New("the password is empty; nothing was changed")
	case password != again:
		return "", errors.New("the passwords differ; nothing was changed")
	}
	return password, nil
}
