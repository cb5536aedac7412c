package main

import (
	"fmt"
	"go/constant"
	"go/types"
	"strconv"
	"strings"
)

// constant checks the type of a constant, and its value unless differs lists it.
func (w *writer) constant(o *types.Const) {
	name := w.name(o)
	if differs[name] != "" {
		w.function("", "_ = "+name)
		return
	}
	value := o.Val().ExactString()
	if o.Val().Kind() == constant.Float {
		f, _ := constant.Float64Val(o.Val())
		value = strconv.FormatFloat(f, 'g', -1, 64)
	}
	typed := ""
	if b, ok := o.Type().(*types.Basic); !ok || b.Info()&types.IsUntyped == 0 {
		w.reach(o.Type())
		typed = "[" + w.text(o.Type()) + "]"
	}
	fmt.Fprintf(&w.main, "constant%s(%q, %s, %s)\n", typed, name, name, value)
}

// typeName checks a type's structure, methods and comparability.
func (w *writer) typeName(o *types.TypeName) {
	if o.IsAlias() {
		w.function("(v *"+w.name(o)+")", w.as("v", types.NewPointer(types.Unalias(o.Type()))))
		return
	}
	t := o.Type().(*types.Named)
	_, constraints := w.parameters(t.TypeParams())
	if t.TypeParams().Len() > 0 {
		var own []types.Type
		for p := range t.TypeParams().TypeParams() {
			own = append(own, p)
		}
		instance, err := types.Instantiate(nil, t, own, false)
		if err != nil {
			panic(err) // cannot happen: the arguments are the type's own parameters
		}
		t = instance.(*types.Named)
	}
	var statements []string
	switch u := t.Underlying().(type) {
	case *types.Struct:
		statements = w.structure(t, u)
	case *types.Interface:
		statements = w.growth(t, u)
	case *types.Basic:
		w.values(o)
		statements = append(statements, fmt.Sprintf("_ = (*%s)(v)", u))
	default:
		if w.reach(u) {
			statements = append(statements, fmt.Sprintf("_ = (*%s)(v)", w.text(u)))
		}
	}
	if types.Comparable(t) {
		statements = append(statements, fmt.Sprintf("compared[%s]()", w.text(t)))
	}
	w.function(constraints+"(v *"+w.text(t)+")", append(statements, w.methods(t)...)...)
}

// values checks the constants of a type, which define what its values mean.
func (w *writer) values(o *types.TypeName) {
	for _, name := range o.Pkg().Scope().Names() {
		if c, ok := o.Pkg().Scope().Lookup(name).(*types.Const); ok && types.Identical(c.Type(), o.Type()) {
			w.object(c)
		}
	}
}

// structure uses each exported field by name, in a selector and in a literal.
func (w *writer) structure(t *types.Named, s *types.Struct) (statements []string) {
	var literal []string
	for i := range s.NumFields() {
		f := s.Field(i)
		if !f.Exported() {
			continue
		}
		statements = append(statements, w.as("&v."+f.Name(), types.NewPointer(f.Type())))
		literal = append(literal, fmt.Sprintf("%s: v.%[1]s", f.Name()))
		if s.Tag(i) != "" || f.Embedded() {
			fmt.Fprintf(&w.main, "field[%s](%[1]q, %q, %q, %v)\n", w.text(t), f.Name(), s.Tag(i), f.Embedded())
		}
	}
	return append(statements, fmt.Sprintf("_ = %s{%s}", w.text(t), strings.Join(literal, ", ")))
}

// growth checks that an interface has gained no method, which would break its implementations. It
// skips an interface with an unexported method, since no other package can implement that.
func (w *writer) growth(t *types.Named, i *types.Interface) []string {
	for m := range i.Methods() {
		if !m.Exported() {
			return nil
		}
	}
	if differs[w.text(t)] != "" || !i.IsMethodSet() || !w.reach(i) {
		return nil
	}
	return []string{fmt.Sprintf("var _ %s = %s(nil)", w.text(t), w.text(i))}
}

// methods checks each exported method, with a value receiver if it has one.
func (w *writer) methods(t *types.Named) (statements []string) {
	ofValue := types.NewMethodSet(t)
	all := ofValue
	if !types.IsInterface(t) {
		all = types.NewMethodSet(types.NewPointer(t))
	}
	for s := range all.Methods() {
		m := s.Obj()
		if !m.Exported() {
			continue
		}
		var receiver types.Type = t
		if ofValue.Lookup(m.Pkg(), m.Name()) == nil {
			receiver = types.NewPointer(t)
		}
		whole := funcType(s.Type().(*types.Signature), receiver)
		statements = append(statements, w.as(fmt.Sprintf("(%s).%s", w.text(receiver), m.Name()), whole))
	}
	return statements
}

// reach checks the module's types that t refers to, and reports whether other packages can name all
// of them.
func (w *writer) reach(t types.Type) bool {
	switch t := t.(type) {
	case *types.Alias:
		return w.reachName(t.Obj(), t.TypeArgs())
	case *types.Named:
		return w.reachName(t.Obj(), t.TypeArgs())
	case *types.Map:
		return w.reachAll(t.Key(), t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		return w.reach(t.Elem())
	case *types.Signature:
		return w.reachAll(t.Params(), t.Results())
	case *types.Tuple:
		return w.reachVars(t.Variables())
	case *types.Struct:
		return w.reachVars(t.Fields())
	case *types.Interface:
		ok := true
		for m := range t.Methods() {
			ok = w.reach(m.Type()) && ok
		}
		return ok
	}
	return true
}

func (w *writer) reachAll(list ...types.Type) bool {
	ok := true
	for _, t := range list {
		ok = w.reach(t) && ok
	}
	return ok
}

func (w *writer) reachVars(list func(func(*types.Var) bool)) bool {
	ok := true
	for v := range list {
		ok = w.reach(v.Type()) && ok
	}
	return ok
}

func (w *writer) reachName(o *types.TypeName, arguments *types.TypeList) bool {
	ok := o.Exported() || o.Pkg() == nil
	for t := range arguments.Types() {
		ok = w.reach(t) && ok
	}
	if o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path()+"/", w.module+"/") {
		w.object(o)
	}
	return ok
}
