package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

// AddYes adds --yes to a command that deletes data.
func (g *Globals) AddYes(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVarP(&g.Yes, "yes", "y", false, "do not ask on a terminal before data is deleted")
	command.MarkConfirmations(cmd, "yes")
	return cmd
}

// Asks reports whether a person would see a question and could answer it. A script that was started on a
// terminal inherits its input, so a command whose output is redirected does not ask either.
func (g *Globals) Asks() bool {
	return !g.Yes && command.IsTerminal(g.In) && command.IsScreen(g.Out) && command.IsScreen(g.Err)
}

// ConfirmLosses shows what a command is about to delete, if anything, and asks whether to go on.
func (g *Globals) ConfirmLosses(ctx context.Context, losses []string, names ...string) error {
	if len(losses) == 0 {
		return nil
	}
	for _, loss := range losses {
		fmt.Fprintln(g.Err, command.Escape(loss))
	}
	word := "delete"
	if len(names) == 1 && names[0] == strings.TrimSpace(command.Escape(names[0])) {
		word = names[0]
	}
	return g.AskFor(ctx, "to go on, type "+word, word)
}

// AskFor wants a word, which is harder to type out of habit than "y".
func (g *Globals) AskFor(ctx context.Context, question, word string) error {
	fmt.Fprint(g.Err, question, ": ")
	answer := make(chan string, 1)
	go func() { // After an interrupt it ends with the process.
		line, _ := bufio.NewReader(g.In).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
	case typed := <-answer:
		if typed == word {
			return nil
		}
	}
	return errors.New("the command was not confirmed; nothing was deleted")
}
