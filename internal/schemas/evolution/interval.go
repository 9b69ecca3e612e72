package evolution

import "math/big"

// A bound is one end of an interval. Without a value, that end is unlimited.
type bound struct {
	value       *big.Rat
	isExclusive bool
}

type interval struct{ low, high bound }

func sizes(least, most *int) (i interval) {
	if least != nil && *least > 0 {
		i.low.value = big.NewRat(int64(*least), 1)
	}
	if most != nil {
		i.high.value = big.NewRat(int64(*most), 1)
	}
	return i
}

// isTighter reports whether b bars a number that other allows. The sign is 1 for lower bounds, and -1 for upper ones.
func (b bound) isTighter(other bound, sign int) bool {
	if b.value == nil || other.value == nil {
		return b.value != nil
	}
	order := b.value.Cmp(other.value) * sign
	return order > 0 || order == 0 && b.isExclusive && !other.isExclusive
}

// within returns the intersection.
func (i interval) within(other interval) interval {
	if other.low.isTighter(i.low, 1) {
		i.low = other.low
	}
	if other.high.isTighter(i.high, -1) {
		i.high = other.high
	}
	return i
}

func (i interval) contains(other interval) bool {
	return !i.low.isTighter(other.low, 1) && !i.high.isTighter(other.high, -1)
}

func (i interval) isEmpty() bool {
	if i.low.value == nil || i.high.value == nil {
		return false
	}
	order := i.low.value.Cmp(i.high.value)
	return order > 0 || order == 0 && (i.low.isExclusive || i.high.isExclusive)
}

// integers moves each bound to the nearest integer that it allows.
func (i interval) integers() interval { return interval{i.low.round(1), i.high.round(-1)} }

func (b bound) round(sign int64) bound {
	if b.value == nil {
		return b
	}
	whole := new(big.Int).Div(b.value.Num(), b.value.Denom()) // It rounds down.
	if b.value.IsInt() && b.isExclusive || !b.value.IsInt() && sign > 0 {
		whole.Add(whole, big.NewInt(sign))
	}
	return bound{value: new(big.Rat).SetInt(whole)}
}

func (i interval) String() string {
	low, high := "at least ", "at most "
	if i.low.isExclusive {
		low = "above "
	}
	if i.high.isExclusive {
		high = "below "
	}
	switch {
	case i.low.value == nil && i.high.value == nil:
		return "unlimited"
	case i.low.value == nil:
		return high + decimal(i.high.value)
	case i.high.value == nil:
		return low + decimal(i.low.value)
	}
	return low + decimal(i.low.value) + " and " + high + decimal(i.high.value)
}

// decimal prints a number from JSON exactly.
func decimal(number *big.Rat) string {
	digits, _ := number.FloatPrec()
	return number.FloatString(digits)
}
