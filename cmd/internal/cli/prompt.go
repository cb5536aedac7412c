package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
)

// CanPrompt reports whether standard input and standard error are terminals.
func (a *App) CanPrompt() bool { return IsTerminal(a.In) && IsTerminal(a.Err) }

// Prompt prints a question and returns the line that is typed.
func (a *App) Prompt(ctx context.Context, question string) (string, error) {
	fmt.Fprint(a.Err, Printable(question))
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(io.LimitReader(a.In, 1<<10)).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case line := <-typed:
		return line, nil
	}
}

// Confirm asks a yes-or-no question and returns an error unless the answer is yes.
func (a *App) Confirm(ctx context.Context, question string) error {
	answer, err := a.Prompt(ctx, question+" [y/N] ")
	if err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
		return WrongUsage("not confirmed; nothing was changed", "")
	}
	return err
}
