package node

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/stats"
)

// Every exported name has to be learned. A change that needs one more must first remove another.
func TestSizeOfTheAPI(t *testing.T) {
	const maxMethods, maxOptions = 45, 20
	if got := reflect.TypeFor[*Node]().NumMethod(); got > maxMethods {
		t.Errorf("Node has %d methods, want at most %d", got, maxMethods)
	}
	if got := reflect.TypeFor[Options]().NumField(); got > maxOptions {
		t.Errorf("Options has %d fields, want at most %d", got, maxOptions)
	}
}

// A program can name every type that the package's functions, methods and fields lead to, from the packages for programs.
func TestSignaturesNameOnlyPublicPackages(t *testing.T) {
	const module = "github.com/g2g-net/g2g/"
	public := []string{"node", "node/config", "node/fanout", "pki"}
	seen := map[reflect.Type]bool{}
	var visit func(where string, typ reflect.Type)
	visit = func(where string, typ reflect.Type) {
		pkg, ours := strings.CutPrefix(typ.PkgPath(), module)
		if seen[typ] || typ.PkgPath() != "" && !ours {
			return
		}
		seen[typ] = true
		if ours && !slices.Contains(public, pkg) {
			t.Errorf("%s leads to %s", where, typ)
			return
		}
		for _, part := range partsOf(typ) {
			visit(where+" > "+typ.String(), part)
		}
	}
	for _, root := range []any{Start, Summarize, CallerFrom, CallerOf, SenderFrom, ConnContext, Allow, DefaultConfig, Addr{}} {
		visit("node", reflect.TypeOf(root))
	}

	for _, typ := range []reflect.Type{reflect.TypeFor[Setting](), reflect.TypeFor[Event](), reflect.TypeFor[ProviderList]()} {
		if !seen[typ] {
			t.Errorf("the test has not reached %s", typ)
		}
	}
}

// partsOf returns the types that a user of typ can see.
func partsOf(typ reflect.Type) (parts []reflect.Type) {
	for method := range typ.Methods() {
		parts = append(parts, method.Type)
	}

	switch typ.Kind() {
	case reflect.Func:
		parts = slices.AppendSeq(slices.AppendSeq(parts, typ.Ins()), typ.Outs())
	case reflect.Struct:
		for field := range typ.Fields() {
			if field.IsExported() {
				parts = append(parts, field.Type)
			}
		}
	case reflect.Map:
		parts = append(parts, typ.Key(), typ.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan:
		parts = append(parts, typ.Elem())
	default:
	}
	return parts
}

// An option that forInstance forgets would be ignored without a word.
func TestEveryOptionReachesTheInstance(t *testing.T) {
	for field := range reflect.TypeFor[Options]().Fields() {
		var opt Options
		value := reflect.ValueOf(&opt).Elem().FieldByIndex(field.Index)
		value.Set(nonZero(t, field.Type))
		if reflect.ValueOf(opt.forInstance()).FieldByName(field.Name).IsZero() {
			t.Errorf("Options.%s is lost", field.Name)
		}
	}
}

// nonZero returns a value of an option's type that is not zero.
func nonZero(t *testing.T, typ reflect.Type) reflect.Value {
	switch typ.Kind() {
	case reflect.Func:
		return reflect.MakeFunc(typ, nil)
	case reflect.Map:
		return reflect.MakeMap(typ)
	case reflect.Slice:
		return reflect.MakeSlice(typ, 1, 1)
	default:
	}

	for _, value := range []any{"text", true, slog.Default(), struct{ Items }{}, struct{ Reloader }{}, struct{ stats.Handler }{}} {
		if reflect.TypeOf(value).AssignableTo(typ) {
			return reflect.ValueOf(value)
		}
	}
	t.Fatalf("the test has no value of type %s", typ)
	return reflect.Value{}
}
