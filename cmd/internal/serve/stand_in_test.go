package serve

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// standInMarker is the argument that makes the test binary act as a handler. Tests then run real programs without
// needing a shell, which Windows lacks.
const standInMarker = "as-handler"

// standIn returns the command line of a handler that takes the given steps. See takeStep.
func standIn(steps ...string) []string {
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	return append([]string{self, standInMarker}, steps...)
}

// standInEnviron returns the variables that a stand-in needs. Its files are in the directory out.
func standInEnviron(out string) []string {
	return []string{"OUT=" + out, "GORACE=atexit_sleep_ms=0"} // the race detector would delay each exit by a second
}

// takeStep performs a verb on its operand, in which it expands variables.
func takeStep(step string) (err error) {
	verb, operand, _ := strings.Cut(os.ExpandEnv(step), " ")
	switch verb {
	case "print":
		_, err = fmt.Println(operand)
	case "warn":
		_, err = fmt.Fprintln(os.Stderr, operand)
	case "print-input":
		_, err = io.Copy(os.Stdout, os.Stdin)
	case "print-zeros":
		count, _ := strconv.Atoi(operand)
		_, err = os.Stdout.Write(make([]byte, count))
	case "exit":
		status, _ := strconv.Atoi(operand)
		os.Exit(status)

	case "note": // note FILE TEXT
		file, text, _ := strings.Cut(operand, " ")
		return appendTo(file, strings.NewReader(text+"\n"))
	case "save-input":
		return appendTo(operand, os.Stdin)
	case "save-environment":
		return appendTo(operand, strings.NewReader(strings.Join(os.Environ(), "\n")+"\n"))
	case "await":
		for poll := time.Tick(10 * time.Millisecond); !exists(operand) && exists("."); <-poll {
		}

	case "run": // a child takes the step in the operand
		return child(operand).Run()
	case "start":
		return child(operand).Start()
	case "mirror": // returns what it receives from a TCP address
		conn, err := net.Dial("tcp", operand)
		if err == nil {
			_, err = io.Copy(conn, conn)
		}
		return err
	default:
		return fmt.Errorf("unknown step %q", step)
	}
	return err
}

func child(step string) *exec.Cmd {
	run := standIn(step)
	return exec.Command(run[0], run[1:]...)
}

func exists(file string) bool {
	_, err := os.Stat(filepath.Join(os.Getenv("OUT"), file))
	return err == nil
}

func appendTo(file string, content io.Reader) error {
	f, err := os.OpenFile(filepath.Join(os.Getenv("OUT"), file), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(f, content)
	return err
}
