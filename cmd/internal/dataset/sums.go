package dataset

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

const minSummed = 3 // fewer rows add up to another too often by chance

// Thresholds for match.chance.
const (
	possible     = 0.1
	unlikely     = 1e-3
	veryUnlikely = 1e-5
)

// A columnSum accumulates the values of one coordinate.
type columnSum struct{ sum, low, high float64 }

func (c columnSum) plus(other columnSum) columnSum {
	return columnSum{c.sum + other.sum, min(c.low, other.low), max(c.high, other.high)}
}

// sums accumulates rows. The zero value has none.
type sums struct {
	rows    int
	columns []columnSum
	example []float32 // one of the rows, which shows the precision of the columns
}

func (s *sums) add(sample []float32) {
	if s.rows == 0 {
		s.example = sample
		s.columns = slices.Repeat([]columnSum{{0, math.Inf(1), math.Inf(-1)}}, len(sample))
	}
	s.rows++
	for i, value := range sample {
		x := float64(value)
		s.columns[i] = s.columns[i].plus(columnSum{x, x, x})
	}
}

// plus returns the sums of the rows of s and other, and changes neither.
func (s sums) plus(other sums) sums {
	if s.rows == 0 {
		s, other = other, s
	}
	s.rows += other.rows
	s.columns = slices.Clone(s.columns)
	for i, c := range other.columns {
		s.columns[i] = s.columns[i].plus(c)
	}
	return s
}

// without returns the sums without one of their rows. The ranges still include it.
func (s sums) without(sample []float32) sums {
	s.rows--
	s.columns = slices.Clone(s.columns)
	for i, x := range sample {
		s.columns[i].sum -= float64(x)
	}
	return s
}

// A match describes how closely a row summarizes others.
type match struct {
	rows         int     // that it summarizes; 0 if it does not
	chance       float64 // estimated probability that an ordinary row comes as close
	hasSum       bool    // some value is a sum rather than a mean
	exactColumns int     // the columns that vary or add up; 0 if any value is rounded
}

// match tests whether each value is the sum or the mean of its column, rounded to a unit of at most maxRounding.
func (s sums) match(sample []float32, maxRounding float64) match {
	none := match{chance: 1}
	if s.rows < 1 {
		return none
	}

	m := match{rows: s.rows, chance: 1}
	n := float64(s.rows)
	rounded := false
	informative := 0
	for i, c := range s.columns {
		// shown is the precision of this value, and step is an estimate of the precision of its column.
		x, shown := float64(sample[i]), lastPlace(sample[i])
		step := min(shown, lastPlace(s.example[i]), lastPlace(float32(c.low)), lastPlace(float32(c.high)))
		noise := 1e-6 * max(math.Abs(x), -c.low, c.high) // of float32
		offSum, offMean := math.Abs(x-c.sum), math.Abs(x-c.sum/n)

		switch {
		case x != 0 && offSum <= (min(shown, maxRounding)+step*math.Sqrt(n))/2+noise:
			// The value is the sum, allowing for the rounding of each term too.
			m.chance *= min(1, max(2*offSum, step)/max(c.high-c.low, math.Abs(x)))
			m.hasSum = true
			informative++
		case offMean > (min(shown, maxRounding)+min(step, 0.01))/2+noise:
			return none // the value is neither the sum nor the mean
		case x != 0 && c.low < x && x < c.high:
			// The value is the mean. The factor 3 allows for ordinary values crowding around their
			// mean.
			m.chance *= min(1, 3*max(2*offMean, step)/(c.high-c.low))
			informative++
		}
		rounded = rounded || min(offSum, offMean) > noise
	}

	if !rounded {
		m.exactColumns = informative
	}
	return m
}

// isExceededBy reports whether some value is larger than all of its column.
func (s sums) isExceededBy(sample []float32) bool {
	for i, c := range s.columns {
		if float64(sample[i]) > c.high {
			return true
		}
	}
	return false
}

// nearsSum reports whether some value is within a tenth of the sum of a column of amounts, and too large to be one of them.
func (s sums) nearsSum(sample []float32) bool {
	for i, c := range s.columns {
		x := float64(sample[i])
		tooLarge := c.low >= 0 && x > 1.5*c.high
		if tooLarge && math.Abs(x-c.sum) <= c.sum/10 {
			return true
		}
	}
	return false
}

// lastPlace returns the value of the last decimal place of x, such as 0.01 for 2.25, and 1 for a whole number.
func lastPlace(x float32) float64 {
	_, decimals, _ := strings.Cut(strconv.FormatFloat(float64(x), 'f', -1, 32), ".")
	return math.Pow10(-len(decimals))
}
