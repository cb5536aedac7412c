// Command g2g runs and manages a secure gossip network for gRPC programs. Run "g2g help" for a
// list of commands.
package main

import (
	"os"

	"github.com/g2g-net/g2g/cmd"
)

func main() { os.Exit(cmd.Main()) }
