//go:build !linux

package testenv

func useHugePages() {}
