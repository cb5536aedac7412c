package base

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetry(t *testing.T) {
	for name, c := range map[string]struct {
		cause    error
		lasts    time.Duration
		want     error
		wantTime time.Duration
	}{
		"brief reader":                {sharingViolation, time.Second, nil, time.Second},
		"brief reader, older Windows": {accessDenied, time.Second, nil, time.Second},
		"lasting reader":              {sharingViolation, time.Hour, sharingViolation, maxWait + pause},
		"other error":                 {fs.ErrNotExist, time.Hour, fs.ErrNotExist, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := retry(func() error {
					if time.Since(began) < c.lasts {
						return &fs.PathError{Op: "remove", Path: "g2g.toml", Err: c.cause}
					}
					return nil
				})
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.wantTime {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.wantTime)
				}
			})
		})
	}
}
