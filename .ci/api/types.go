package main

import (
	"go/types"
	"iter"
	"reflect"
	"slices"
	"strings"
)

// same is types.Identical for types from two trees. It also compares the definition of each of the
// module's types that it reaches.
func (c *comparison) same(was, now types.Type) bool {
	if alias, ok := was.(*types.Alias); ok {
		c.object(alias.Obj())
	}
	was, now = types.Unalias(was), types.Unalias(now)
	if named, ok := was.(*types.Named); ok {
		return c.sameNamed(named, now)
	}
	if !sameKind(was, now) {
		return false
	}
	switch was := was.(type) {
	case *types.TypeParam:
		return was.Index() == now.(*types.TypeParam).Index()
	case *types.Pointer:
		return c.same(was.Elem(), now.(*types.Pointer).Elem())
	case *types.Slice:
		return c.same(was.Elem(), now.(*types.Slice).Elem())
	case *types.Array:
		now := now.(*types.Array)
		return was.Len() == now.Len() && c.same(was.Elem(), now.Elem())
	case *types.Chan:
		now := now.(*types.Chan)
		return was.Dir() == now.Dir() && c.same(was.Elem(), now.Elem())
	case *types.Map:
		now := now.(*types.Map)
		return c.same(was.Key(), now.Key()) && c.same(was.Elem(), now.Elem())
	case *types.Signature:
		now := now.(*types.Signature)
		return was.Variadic() == now.Variadic() && c.same(was.Params(), now.Params()) && c.same(was.Results(), now.Results())
	case *types.Tuple:
		return pairwise(was.Variables(), now.(*types.Tuple).Variables(), func(a, b *types.Var) bool { return c.same(a.Type(), b.Type()) })
	case *types.Union:
		return pairwise(was.Terms(), now.(*types.Union).Terms(), func(a, b *types.Term) bool { return a.Tilde() == b.Tilde() && c.same(a.Type(), b.Type()) })
	case *types.Struct:
		return c.sameStruct(was, now.(*types.Struct))
	case *types.Interface:
		return c.sameInterface(was, now.(*types.Interface))
	}
	return types.Identical(was, now)
}

func (c *comparison) sameStruct(was, now *types.Struct) bool {
	if was.NumFields() != now.NumFields() {
		return false
	}
	for i := range was.NumFields() {
		a, b := was.Field(i), now.Field(i)
		if a.Name() != b.Name() || a.Embedded() != b.Embedded() || was.Tag(i) != now.Tag(i) || !c.same(a.Type(), b.Type()) {
			return false
		}
	}
	return true
}

func (c *comparison) sameInterface(was, now *types.Interface) bool {
	if !pairwise(was.Methods(), now.Methods(), func(a, b *types.Func) bool { return a.Name() == b.Name() && c.same(a.Type(), b.Type()) }) {
		return false
	}
	return was.IsMethodSet() && now.IsMethodSet() || pairwise(was.EmbeddedTypes(), now.EmbeddedTypes(), c.same)
}

// sameNamed reports whether now is the successor of a defined type, with the same type arguments.
func (c *comparison) sameNamed(was *types.Named, now types.Type) bool {
	o := was.Obj()
	if o.Pkg() == nil { // error or comparable
		return types.Identical(was, now)
	}
	c.object(o)
	successor := c.current.lookup(o)
	if successor != nil && c.nameable(o) && was.TypeArgs().Len() == 0 {
		return types.Identical(successor.Type(), now) // it may have become an alias of any type
	}
	named, ok := now.(*types.Named)
	if !ok || !pairwise(was.TypeArgs().Types(), named.TypeArgs().Types(), c.same) {
		return false
	}
	if !c.nameable(o) {
		return c.sameHidden(was.Origin(), named.Origin())
	}
	if successor == nil {
		return false
	}
	generic, ok := types.Unalias(successor.Type()).(*types.Named)
	return ok && generic.Origin() == named.Origin()
}

// sameHidden reports whether now is the successor of a type that programs cannot name. The first
// type found in its place becomes the successor. All other places must agree, because a program can
// pass a value from one to another.
func (c *comparison) sameHidden(was, now *types.Named) bool {
	if c.hidden[was] == nil {
		c.hidden[was] = now
		c.definition(qualified(was.Obj()), was, now)
	}
	return c.hidden[was] == now
}

// ours reports whether the module declares the object.
func (c *comparison) ours(o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path()+"/", c.module+"/")
}

// nameable reports whether a program that follows the manual can refer to a package-level object.
func (c *comparison) nameable(o types.Object) bool {
	importable := o.Exported() && !internal(o.Pkg().Path())
	return importable && (!c.ours(o) || c.manual.shows(o))
}

func sameKind(a, b any) bool { return reflect.TypeOf(a) == reflect.TypeOf(b) }

func pairwise[T any](a, b iter.Seq[T], equal func(T, T) bool) bool {
	return slices.EqualFunc(slices.Collect(a), slices.Collect(b), equal)
}
