package main

import (
	"bytes"
	"fmt"
	"go/format"
	"go/types"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A writer builds the program. Each guarantee becomes a function that relies on it, or a statement
// in main if it can be checked only at run time.
type writer struct {
	module    string
	imports   map[string]string // path to name
	seen      map[types.Object]bool
	functions bytes.Buffer
	main      bytes.Buffer
}

func newWriter(module string) *writer {
	return &writer{module: module, imports: map[string]string{"reflect": "reflect", "fmt": "fmt", "os": "os"}, seen: map[types.Object]bool{}}
}

const frame = `
func main() {
	%s
	os.Exit(status)
}

var status int

func differs(name string, now, was any) {
	fmt.Printf("%%s is %%v, was %%v\n", name, now, was)
	status = 1
}

func constant[T comparable](name string, now, was T) {
	if now != was {
		differs(name, now, was)
	}
}

func field[T any](structure, name, tag string, embedded bool) {
	now, _ := reflect.TypeFor[T]().FieldByName(name)
	if string(now.Tag) != tag {
		differs("the tag of "+structure+"."+name, now.Tag, tag)
	}
	if now.Anonymous != embedded {
		differs("whether "+structure+"."+name+" is embedded", now.Anonymous, embedded)
	}
}

func compared[T comparable]() {}

%s`

// program returns the formatted source.
func (w *writer) program() (string, error) {
	head := "package main\n\nimport (\n"
	for _, path := range slices.Sorted(maps.Keys(w.imports)) {
		head += fmt.Sprintf("\t%s %q\n", w.imports[path], path)
	}
	text, err := format.Source(fmt.Appendf(nil, head+")\n"+frame, w.main.String(), w.functions.String()))
	return string(text), err
}

// object checks an exported object, once.
func (w *writer) object(o types.Object) {
	if !o.Exported() || w.seen[o] {
		return
	}
	w.seen[o] = true
	switch o := o.(type) {
	case *types.Const:
		w.constant(o)
	case *types.Var:
		w.function("", w.as("&"+w.name(o), types.NewPointer(o.Type())))
	case *types.Func:
		s := o.Signature()
		names, constraints := w.parameters(s.TypeParams())
		w.function(constraints+"()", w.as(w.name(o)+names, funcType(s)))
	case *types.TypeName:
		w.typeName(o)
	}
}

// funcType returns the type of a function, with the given types before its parameters. It drops the
// names of parameters and results, because the compiler invents some that are not valid Go.
func funcType(s *types.Signature, leading ...types.Type) *types.Signature {
	unnamed := func(vars *types.Tuple, leading ...types.Type) *types.Tuple {
		var list []*types.Var
		for _, t := range leading {
			list = append(list, types.NewParam(0, nil, "", t))
		}
		for v := range vars.Variables() {
			list = append(list, types.NewParam(0, nil, "", v.Type()))
		}
		return types.NewTuple(list...)
	}
	return types.NewSignatureType(nil, nil, nil, unnamed(s.Params(), leading...), unnamed(s.Results()), s.Variadic())
}

// function writes a function with the blank name.
func (w *writer) function(parameters string, statements ...string) {
	if parameters == "" {
		parameters = "()"
	}
	fmt.Fprintf(&w.functions, "func _%s {\n%s\n}\n\n", parameters, strings.Join(statements, "\n"))
}

// as returns a statement that compiles only if the expression is assignable to t. If the program
// cannot name t, the statement only requires the expression to exist.
func (w *writer) as(expression string, t types.Type) string {
	if !w.reach(t) {
		return "_ = " + expression
	}
	return fmt.Sprintf("var _ %s = %s", w.text(t), expression)
}

// name returns the qualified name of an exported object.
func (w *writer) name(o types.Object) string { return w.imported(o.Pkg()) + "." + o.Name() }

func (w *writer) text(t types.Type) string { return types.TypeString(t, w.imported) }

// imported imports a package and returns its name in the program, numbered if the name is taken.
func (w *writer) imported(p *types.Package) string {
	if name, ok := w.imports[p.Path()]; ok {
		return name
	}
	name := p.Name()
	for i := 2; slices.Contains(slices.Collect(maps.Values(w.imports)), name); i++ {
		name = p.Name() + strconv.Itoa(i)
	}
	w.imports[p.Path()] = name
	return name
}

// parameters formats a list of type parameters, without and with their constraints.
func (w *writer) parameters(list *types.TypeParamList) (names, constraints string) {
	if list.Len() == 0 {
		return "", ""
	}
	var bare, full []string
	for p := range list.TypeParams() {
		bare = append(bare, p.Obj().Name())
		full = append(full, p.Obj().Name()+" "+w.text(p.Constraint()))
	}
	return "[" + strings.Join(bare, ", ") + "]", "[" + strings.Join(full, ", ") + "]"
}
