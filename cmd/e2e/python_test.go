package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// python returns an interpreter that can import grpc and the given modules. It prefers the
// system's, which sees what the package manager installed.
func python(t *testing.T, modules ...string) string {
	t.Helper()
	imports := "import " + strings.Join(append(modules, "grpc"), ", ")
	for _, program := range []string{"/usr/bin/python3", "python3"} {
		if exec.Command(program, "-c", imports).Run() == nil {
			return program
		}
	}
	testenv.Missing(t, "no python3 can %s (Debian: python3-grpcio, python3-protobuf)", imports)
	return ""
}

// adminInPython returns an interpreter and a directory with the admin API's generated module.
func adminInPython(t *testing.T) (interpreter, modules string) {
	t.Helper()
	testenv.NeedPrograms(t, "protoc")
	interpreter, modules = python(t, "google.protobuf"), t.TempDir()
	// protoc can be too old for the file, and its output too old or too new for the Python runtime.
	testenv.DependOn(t, "../../proto/adminpb")
	if out, err := exec.Command("protoc", "-I", "../../proto/adminpb", "--python_out="+modules, "admin.proto").CombinedOutput(); err != nil {
		testenv.Missing(t, "protoc cannot compile admin.proto: %v: %s", err, out)
	}
	load := exec.Command(interpreter, "-c", "import admin_pb2")
	load.Env = append(os.Environ(), "PYTHONPATH="+modules)
	if out, err := load.CombinedOutput(); err != nil {
		testenv.Missing(t, "Python's protobuf does not match protoc: %v: %s", err, out)
	}
	return interpreter, modules
}
