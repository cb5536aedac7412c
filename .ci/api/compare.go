package main

import (
	"fmt"
	"go/types"
	"slices"
)

// A comparison collects the incompatible changes from the declarations of an old tree, which its
// methods call was, to those of the current tree, which they call now.
type comparison struct {
	module  string
	current *tree
	seen    map[types.Object]bool
	hidden  map[*types.Named]*types.Named // the successor of each type that programs cannot name
	changes []string
}

func newComparison(module string, current *tree) *comparison {
	return &comparison{module: module, current: current, seen: map[types.Object]bool{}, hidden: map[*types.Named]*types.Named{}}
}

func (c *comparison) reportf(format string, args ...any) {
	c.changes = append(c.changes, fmt.Sprintf(format, args...))
}

func qualified(o types.Object) string { return o.Pkg().Name() + "." + o.Name() }

// pkg compares all exported names of a package.
func (c *comparison) pkg(was *types.Package) {
	if now := c.current.checked[was.Path()]; now == nil || now.Name() != was.Name() {
		c.reportf("package %s is gone", was.Path())
		return
	}
	for _, name := range was.Scope().Names() {
		c.object(was.Scope().Lookup(name))
	}
}

// object compares a package-level name once, if it is in the module and programs can use it.
func (c *comparison) object(was types.Object) {
	if !c.ours(was) || !nameable(was) || c.seen[was] {
		return
	}
	c.seen[was] = true
	name, now := qualified(was), c.current.lookup(was)
	if now == nil {
		c.reportf("%s is gone", name)
		return
	}
	if !sameKind(was, now) {
		c.reportf("%s is %s, was %s", name, now, was)
		return
	}
	switch was := was.(type) {
	case *types.Const:
		if value := now.(*types.Const).Val(); value.ExactString() != was.Val().ExactString() && differs[name] == "" {
			c.reportf("%s is %s, was %s", name, value.ExactString(), was.Val().ExactString())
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
		c.reportf("%s is %s, was %s", name, types.TypeString(now, (*types.Package).Name), types.TypeString(was, (*types.Package).Name))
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
		c.reportf("%s has %d type parameters, had %d", name, after.Len(), before.Len())
		return
	}
	for p := range before.TypeParams() {
		if constraint := after.At(p.Index()).Constraint(); !constraint.Underlying().(*types.Interface).Empty() {
			c.requireSame(fmt.Sprintf("the constraint of %s in %s", p, name), p.Constraint(), constraint)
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
		c.reportf("%s is no longer comparable", name)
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
		case after == nil:
			c.reportf("%s is gone", name)
		case after.promoted && !before.promoted:
			c.reportf("%s is promoted, so a literal can no longer set it", name)
		case after.tag != before.tag:
			c.reportf("the tag of %s is %s, was %s", name, after.tag, before.tag)
		case after.Embedded() != before.Embedded():
			c.reportf("whether %s is embedded is %t, was %t", name, after.Embedded(), before.Embedded())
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
// skips an interface with an unexported method, since no other package can implement that.
func (c *comparison) growth(name string, was, now *types.Interface) {
	had := map[string]bool{}
	for m := range was.Methods() {
		if !m.Exported() {
			return
		}
		had[m.Name()] = true
	}
	for m := range now.Methods() {
		if !had[m.Name()] && differs[name] == "" {
			c.reportf("%s has gained the method %s", name, m.Name())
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
		case !m.Exported():
		case after == nil:
			c.reportf("%s is gone", name)
		case wasOfValue.Lookup(nil, m.Name()) != nil && nowOfValue.Lookup(nil, m.Name()) == nil:
			c.reportf("%s needs a pointer receiver now", name)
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
