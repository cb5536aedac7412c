# golangci-lint v2. Only the linters listed here are enabled, so an upgrade adds none.
version: "2"

linters:
  default: none
  enable:
    - bidichk # bidirectional Unicode characters, which can disguise what code does
    - bodyclose
    - copyloopvar
    - durationcheck
    - errcheck
    - errorlint # error checks must also match wrapped errors
    - funlen # a function of more than 70 lines should be split
    - gocritic
    - godox # unfinished work belongs in an issue
    - gosec
    - govet
    - ineffassign
    - misspell
    - nilerr
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unused
    - usetesting
    - wastedassign

  settings:
    errcheck:
      exclude-functions:
        # If a write to a terminal or a pipe fails, there is nowhere to report the error.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    errorlint:
      errorf: true
      errorf-multi: true
      asserts: true
      comparison: true
    funlen:
      lines: 70
      statements: -1
      ignore-comments: true
    gocritic:
      enabled-tags:
        - diagnostic
      disabled-checks:
        - commentedOutCode # mistakes examples in comments for code
    godox:
      keywords: [TODO, FIXME, XXX, HACK, BUG]
    gosec:
      excludes:
        - G101 # reports every constant with "token" in its name as a credential
        - G104 # unchecked errors: errcheck covers them
        - G304 # file paths from variables: the operator chooses the data directory and the files
        - G404 # math/rand: the state machine is seeded on purpose; keys and secrets never use it
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for readability
        - shadow # shadowing err in an if statement is idiomatic
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: false
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
          arguments:
            - sayRepetitiveInsteadOfStutters
            - disableStutteringCheck
        - name: if-return
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: unused-parameter
        - name: var-declaration
        - name: waitgroup-by-value
    staticcheck:
      checks:
        - all
        - -ST1000 # revive checks package comments
        - -ST1003 # naming style: left to revive and the code generator
        - -ST1020 # revive checks the comments of exported names
        - -ST1021
        - -ST1022
    usetesting:
      context-background: false # t.Context is canceled before cleanup functions run, and they need a context
      context-todo: true
      os-temp-dir: true

  exclusions:
    generated: strict
    warn-unused: false
    rules:
      # A deferred Close loses no data after reads. Code that writes also closes explicitly and checks the error.
      - linters: [errcheck]
        source: defer .*\.Close\(\)
      # Tests write temporary files, use insecure values on purpose, and can have long tables.
      - path: _test\.go
        linters: [errcheck, funlen, gosec]
      - path: _test\.go
        linters: [revive]
        text: (exported|package-comments|unused-parameter)

formatters:
  enable:
    - gofmt

issues:
  uniq-by-line: false
  max-issues-per-linter: 0
  max-same-issues: 0
