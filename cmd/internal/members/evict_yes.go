package members

import (
	"slices"
	"strconv"

	"github.com/spf13/pflag"
)

// A yesFlag is the --yes flag of g2g evict. It needs no value, like the --yes of other commands,
// but also accepts the name of the target, as --yes NAME or --yes=NAME. The name must then match.
type yesFlag struct {
	flags *pflag.FlagSet
	uses  []yesUse

	// The result of takeName.
	confirmed bool
	name      string // empty if none was given
}

// A yesUse is one occurrence of --yes on the command line.
type yesUse struct {
	value string
	next  int // index of the positional argument that follows it
}

// bareYes is the value that pflag passes for --yes without "=".
const bareYes = "true"

// addTo registers y as the flag --yes.
func (y *yesFlag) addTo(flags *pflag.FlagSet) {
	y.flags = flags
	flags.VarPF(y, "yes", "", "do not ask for confirmation").NoOptDefVal = bareYes
}

// Set implements pflag.Value. pflag calls it while it is still collecting positional arguments.
func (y *yesFlag) Set(value string) error {
	y.uses = append(y.uses, yesUse{value, y.flags.NArg()})
	return nil
}

// String implements pflag.Value.
func (y *yesFlag) String() string { return strconv.FormatBool(len(y.uses) > 0) }

// Type implements pflag.Value.
func (y *yesFlag) Type() string { return "bool" }

// takeName returns args without the NAME of --yes NAME, which pflag parses as a positional argument, and sets
// y.confirmed and y.name. The command needs wantArgs arguments, and only a surplus one counts as NAME. The last
// --yes decides, and an empty name confirms nothing.
func (y *yesFlag) takeName(args []string, wantArgs int) []string {
	args = slices.Clone(args)
	// Go backward, so that deleting an argument does not shift those of the earlier uses.
	for i, use := range slices.Backward(y.uses) {
		name, named := use.value, true
		switch {
		case use.value != bareYes: // --yes=NAME
		case len(args) > wantArgs && use.next < len(args): // --yes NAME
			name = args[use.next]
			args = slices.Delete(args, use.next, use.next+1)
		default:
			name, named = "", false
		}
		if i == len(y.uses)-1 {
			y.name = name
			y.confirmed = !named || name != ""
		}
	}
	return args
}
