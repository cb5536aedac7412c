package main

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// A comparison collects the incompatible changes from the declarations of an old tree, which its
// methods call was, to those of the current tree, which they call now.
type comparison struct {
	module  string
	current *tree
	manual  manual
	seen    map[types.Object]bool
	hidden  map[*types.Named]*types.Named // the successor of each type that programs cannot name
	changes []change
}

// A change is an incompatibility of one name, such as node.Options.Log.
type change struct{ name, what string }

func (c change) String() string { return c.name + " " + c.what }

func newComparison(module string, current *tree, m manual) *comparison {
	return &comparison{module: module, current: current, manual: m, seen: map[types.Object]bool{}, hidden: map[*types.Named]*types.Named{}}
}

func (c *comparison) reportf(name, format string, args ...any) {
	c.changes = append(c.changes, change{name: name, what: fmt.Sprintf(format, args...)})
}

func qualified(o types.Object) string { return o.Pkg().Name() + "." + o.Name() }

// pkg compares the documented names of a package.
func (c *comparison) pkg(was *types.Package) {
	for _, name := range was.Scope().Names() {
		c.object(was.Scope().Lookup(name))
	}
}

// object compares a package-level name once, if it is in the module and programs can use it.
func (c *comparison) object(was types.Object) {
	if !c.ours(was) || !c.nameable(was) || c.seen[was] {
		return
	}
	c.seen[was] = true
	name, now := qualified(was), c.current.lookup(was)
	if now == nil {
		c.reportf(name, "is gone")
		return
	}
	if !sameKind(was, now) {
		c.reportf(name, "is %s, was %s", now, was)
		return
	}
	switch was := was.(type) {
	case *types.Const:
		if value := now.(*types.Const).Val(); value.ExactString() != was.Val().ExactString() {
			c.reportf(name, "is %s, was %s", value.ExactString(), was.Val().ExactString())
		}
	case *types.Func:
		c.constraints(name, was.Type(), now.Type())
	case *types.TypeName:
		if !was.IsAlias() {
			c.definition(name, was.Type(), now.Type())
			c.values(was)
			return
		}
		c.constraints(name, was.Type(), now.Type())
	}
	c.requireSame(name, was.Type(), now.Type())
}

func (c *comparison) requireSame(name string, was, now types.Type) {
	if !c.same(was, now) {
		c.reportf(name, "is %s, was %s", types.TypeString(now, (*types.Package).Name), types.TypeString(was, (*types.Package).Name))
	}
}

// values compares the constants of a type, which define what its values mean.
func (c *comparison) values(o *types.TypeName) {
	for _, name := range o.Pkg().Scope().Names() {
		if value, ok := o.Pkg().Scope().Lookup(name).(*types.Const); ok && types.Identical(value.Type(), o.Type()) {
			c.object(value)
		}
	}
}

// constraints compares the type parameters of a function or type. A constraint may change only to any.
func (c *comparison) constraints(name string, was, now types.Type) {
	type generic interface{ TypeParams() *types.TypeParamList }
	before, after := was.(generic).TypeParams(), now.(generic).TypeParams()
	if before.Len() != after.Len() {
		c.reportf(name, "has %d type parameters, had %d", after.Len(), before.Len())
		return
	}
	for p := range before.TypeParams() {
		constraint := after.At(p.Index()).Constraint()
		isAny := constraint.Underlying().(*types.Interface).Empty()
		if !isAny && !c.same(p.Constraint(), constraint) {
			c.reportf(name, "has another constraint on %s", p)
		}
	}
}

// definition compares a defined type's structure, methods and comparability.
func (c *comparison) definition(name string, was, now types.Type) {
	c.constraints(name, was, now)
	before, after := was.Underlying(), now.Underlying()
	_, isStruct := before.(*types.Struct)
	switch {
	case isStruct && sameKind(before, after):
		c.fields(name, was, now)
	case isMethodSet(before) && isMethodSet(after):
		c.growth(name, before.(*types.Interface), after.(*types.Interface))
	default:
		c.requireSame(name, before, after)
	}
	if types.Comparable(was) && !types.Comparable(now) {
		c.reportf(name, "is no longer comparable")
	}
	c.methods(name, was, now)
}

func isMethodSet(t types.Type) bool {
	i, ok := t.(*types.Interface)
	return ok && i.IsMethodSet()
}

// fields compares the exported fields of a struct, including promoted ones.
func (c *comparison) fields(typeName string, was, now types.Type) {
	names := fieldNames(was, map[types.Type]bool{})
	slices.Sort(names)
	for _, selector := range slices.Compact(names) {
		name, before, after := typeName+"."+selector, selectField(was, selector), selectField(now, selector)
		switch {
		case before == nil: // ambiguous, or shadowed by a method
		case !c.manual.showsMember(selector):
		case after == nil:
			c.reportf(name, "is gone")
		case after.promoted && !before.promoted:
			c.reportf(name, "is promoted, so a literal can no longer set it")
		case after.tag != before.tag:
			c.reportf(name, "has the tag %s, had %s", after.tag, before.tag)
		case after.Embedded() != before.Embedded():
			c.reportf(name, "has changed whether it is embedded")
		default:
			c.requireSame(name, before.Type(), after.Type())
		}
	}
}

// structOf returns the struct that t is or points to, or nil.
func structOf(t types.Type) *types.Struct {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, _ := t.Underlying().(*types.Struct)
	return s
}

// fieldNames lists the exported fields of t and of the structs that it embeds.
func fieldNames(t types.Type, seen map[types.Type]bool) (names []string) {
	s := structOf(t)
	if s == nil || seen[s] {
		return nil
	}
	seen[s] = true
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	return names
}

type field struct {
	*types.Var
	tag      string
	promoted bool
}

// selectField returns the field that the name selects in t, or nil.
func selectField(t types.Type, name string) *field {
	o, path, _ := types.LookupFieldOrMethod(t, true, nil, name)
	v, ok := o.(*types.Var)
	if !ok {
		return nil
	}
	last := len(path) - 1
	for _, i := range path[:last] {
		t = structOf(t).Field(i).Type()
	}
	return &field{Var: v, tag: structOf(t).Tag(path[last]), promoted: last > 0}
}

// growth checks that an interface has gained no method, which would break its implementations. It
// skips an interface with an unexported method, since no other package can implement that, and a generated
// gRPC client, which programs get from its constructor.
func (c *comparison) growth(name string, was, now *types.Interface) {
	if strings.Contains(name, "pb.") && strings.HasSuffix(name, "Client") {
		return
	}

	had := map[string]bool{}
	for m := range was.Methods() {
		if !m.Exported() {
			return
		}
		had[m.Name()] = true
	}
	for m := range now.Methods() {
		if !had[m.Name()] {
			c.reportf(name, "has gained the method %s", m.Name())
		}
	}
}

// methods compares the exported methods of a type, including promoted ones.
func (c *comparison) methods(typeName string, was, now types.Type) {
	wasOfValue, wasAll := methodSets(was)
	nowOfValue, nowAll := methodSets(now)
	for before := range wasAll.Methods() {
		m := before.Obj()
		name, after := typeName+"."+m.Name(), nowAll.Lookup(nil, m.Name())
		switch {
		case !m.Exported() || !c.manual.showsMember(m.Name()):
		case after == nil:
			c.reportf(name, "is gone")
		case wasOfValue.Lookup(nil, m.Name()) != nil && nowOfValue.Lookup(nil, m.Name()) == nil:
			c.reportf(name, "needs a pointer receiver now")
		default:
			c.requireSame(name, before.Type(), after.Type())
		}
	}
}

// methodSets returns the methods of a value of type t, and those of a variable.
func methodSets(t types.Type) (ofValue, all *types.MethodSet) {
	ofValue = types.NewMethodSet(t)
	if types.IsInterface(t) {
		return ofValue, ofValue
	}
	return ofValue, types.NewMethodSet(types.NewPointer(t))
}
