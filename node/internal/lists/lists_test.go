package lists

import (
	"slices"
	"strconv"
	"testing"
)

func odd(n int) bool { return n%2 == 1 }

func TestOperationsKeepTheOrderAndTheInput(t *testing.T) {
	list := []int{3, 2, 1}
	if got := Map(list, strconv.Itoa); !slices.Equal(got, []string{"3", "2", "1"}) {
		t.Errorf("Map returned %q, want [3 2 1]", got)
	}
	if got := Filter(list, odd); !slices.Equal(got, []int{3, 1}) {
		t.Errorf("Filter returned %v, want [3 1]", got)
	}
	if got := Count(list, odd); got != 2 {
		t.Errorf("Count returned %d, want 2", got)
	}
	if first, none := Find(list, odd), Find([]int{2}, odd); first != 3 || none != 0 {
		t.Errorf("Find returned %d and %d, want 3 and 0", first, none)
	}
	if !slices.Equal(list, []int{3, 2, 1}) {
		t.Errorf("the input changed to %v", list)
	}
}

func TestEmptyResultsAreNil(t *testing.T) {
	if Map([]int{}, strconv.Itoa) != nil || Filter([]int{2}, odd) != nil {
		t.Error("an empty result is not nil")
	}
}

func TestJoinFirst(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for count, want := range []string{"", "a", "a, b", "a, b and 1 more", "a, b and 2 more"} {
		if got := JoinFirst(names[:count], 2); got != want {
			t.Errorf("%d names: got %q, want %q", count, got, want)
		}
	}
}
