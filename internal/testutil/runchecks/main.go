// Command runchecks runs the checks of `make ci` and `make release-check`, which are targets of the Makefile in the
// working directory:
//
//	runchecks -dir DIR [-background 'TARGET...'] TARGET...
//
// It continues after a failure, ends with the result and the time of each check, and succeeds only if all have passed.
// It records each pass in DIR and does not repeat it, so a run can be continued after an interruption.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	s := suite{out: os.Stdout}
	flag.StringVar(&s.dir, "dir", "", "the directory for the logs and the records of passes")
	flag.DurationVar(&s.timeout, "timeout", time.Hour, "the time after which a check fails as hung")
	flag.StringVar(&s.commit, "commit", "", "stop unless the checkout is at this commit, without changes")
	background := flag.String("background", "", "checks that need only CPU time, and run at a low priority beside the others")
	flag.Parse()
	s.foreground = flag.Args()
	s.background = strings.Fields(*background)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	err := errors.New("name a directory with -dir, and at least one target")
	if s.dir != "" && len(s.foreground) > 0 {
		err = s.run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "runchecks:", err)
		os.Exit(1)
	}
}
