package parse

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"
)

const day = 24 * time.Hour

var (
	durationUnits = map[time.Duration][]string{
		time.Nanosecond:  {"ns"},
		time.Microsecond: {"us", "µs", "μs"},
		time.Millisecond: {"ms", "msec", "millis", "millisecond", "milliseconds"},
		time.Second:      {"s", "sec", "secs", "second", "seconds"},
		time.Minute:      {"m", "min", "mins", "minute", "minutes"},
		time.Hour:        {"h", "hr", "hrs", "hour", "hours"},
		day:              {"d", "day", "days"},
		7 * day:          {"w", "wk", "week", "weeks"},
	}
	durationTerm = regexp.MustCompile(`^(\d*\.?\d+) *(\pL+),? *`)
	isoDuration  = regexp.MustCompile(`^p((?:[\d.]+[ymwd])*)(?:t((?:[\d.]+[hms])+))?$`)
	plainNumber  = regexp.MustCompile(`^\d*\.?\d+$`)

	errNoDuration = errors.New("write it like 500ms, 1h30m or 7d")
	errCalendar   = errors.New("months and years differ in length, so write days, as in 30d")
)

// Duration reads "1h30m", "3d", "2 weeks" or "PT5M", with an optional sign. A day has 24 hours.
func Duration(text string) (time.Duration, error) {
	d, err := signedDuration(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("%.40q is not a duration; %w", text, err)
	}
	return d, nil
}

// Seconds is Duration for a parameter in which a plain number means seconds.
func Seconds(text string) (time.Duration, error) {
	if plainNumber.MatchString(text) {
		text += "s"
	}
	return Duration(text)
}

func signedDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if rest, negative := strings.CutPrefix(text, "-"); negative {
		d, err := sumTerms(rest)
		return -d, err
	}
	return sumTerms(strings.TrimPrefix(text, "+"))
}

// sumTerms reads a duration without a sign. It returns errNoDuration unless it knows a closer cause.
func sumTerms(text string) (time.Duration, error) {
	if len(text) > maxBytes {
		return 0, errNoDuration
	}
	switch iso := isoDuration.FindStringSubmatch(strings.ToLower(text)); {
	case plainNumber.MatchString(text):
		return 0, fmt.Errorf("add a unit, as in %ss or %[1]sms", text)
	case iso != nil && strings.ContainsAny(iso[1], "ym"):
		return 0, errCalendar
	case iso != nil:
		text = iso[1] + iso[2]
	}
	for sum := new(big.Int); ; {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil {
			return 0, errNoDuration
		}
		unit, err := durationUnit(term[2])
		if err != nil {
			return 0, err
		}
		if !sum.Add(sum, multiply(term[1], int64(unit))).IsInt64() {
			return 0, errors.New("the limit is 292 years")
		}
		if text = text[len(term[0]):]; text == "" {
			return time.Duration(sum.Int64()), nil
		}
	}
}

func durationUnit(name string) (time.Duration, error) {
	if name == "M" {
		return 0, errors.New("the unit M could mean months or minutes, so write m for minutes or d for days")
	}
	name = strings.ToLower(name)
	for unit, names := range durationUnits {
		if slices.Contains(names, name) {
			return unit, nil
		}
	}
	if slices.Contains([]string{"mo", "month", "y", "yr", "year"}, strings.TrimSuffix(name, "s")) {
		return 0, errCalendar
	}
	return 0, errNoDuration
}

// multiply returns the whole part of a product. With floats, 4.1GB would lack a byte.
func multiply(decimal string, unit int64) *big.Int {
	count, _ := new(big.Rat).SetString(decimal) // The callers' patterns allow only decimal numbers.
	product := new(big.Int).Mul(count.Num(), big.NewInt(unit))
	return product.Quo(product, count.Denom())
}
