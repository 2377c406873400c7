//go:build guide

package guide

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A series is a time series or an alert, of which the test needs only the labels.
type series struct {
	Metric map[string]string
}

// startPrometheus runs Debian's Prometheus on the workstation, with the configuration that init has written.
func (c *cluster) startPrometheus(t *testing.T) {
	c.workstation.must(t, "sudo install -m 644 prometheus.yml chord-alerts.yml chord-ca-callers.pem /etc/prometheus; sudo systemctl enable --now prometheus")
}

func (c *cluster) askPrometheus(path string, data any) error {
	reply := struct{ Data any }{data}
	_, err := c.fetch(Request{Method: http.MethodGet, URL: "http://" + workstationAddress + ":9090/api/v1/" + path}, &reply)
	return err
}

func (c *cluster) query(expression string) ([]series, error) {
	var data struct{ Result []series }
	err := c.askPrometheus("query?query="+url.QueryEscape(expression), &data)
	return data.Result, err
}

// awaitInstances waits until a query returns exactly one series for each of some machines.
func (c *cluster) awaitInstances(t *testing.T, expression string, addresses ...string) {
	c.await(t, expression, func() error {
		result, err := c.query(expression)
		var found []string
		for _, s := range result {
			address, _, _ := strings.Cut(s.Metric["instance"], ":")
			found = append(found, address)
		}
		slices.Sort(found)
		if err == nil && !slices.Equal(found, addresses) {
			return fmt.Errorf("it returns %v, not %v", found, addresses)
		}
		return err
	})
}

// scrape checks that Prometheus has the members' metrics and the supplied alerts, and that the ring meets the condition of none.
func (c *cluster) scrape(t *testing.T) {
	c.awaitInstances(t, `chord_serving{job=~"chord-vault-.+"} == 1`, "10.0.0.1", "10.0.0.2", "10.0.0.3")
	var loaded struct {
		Groups []struct {
			Rules []struct{ Name, Query string }
		}
	}
	require.NoError(t, c.askPrometheus("rules?type=alert", &loaded))
	require.Len(t, loaded.Groups, 1)
	rules := loaded.Groups[0].Rules
	source, err := os.ReadFile("../../examples/monitoring/alerts.yml")
	require.NoError(t, err)
	require.Len(t, rules, strings.Count(string(source), "- alert:"))

	// The first scrape may be from before the servers had started.
	c.await(t, "a ring without alerts", func() error {
		var errs []error
		for _, rule := range rules {
			result, err := c.query(rule.Query)
			require.NoError(t, err, rule.Name)
			if len(result) > 0 {
				errs = append(errs, fmt.Errorf("%s: %v", rule.Name, result))
			}
		}
		return errors.Join(errs...)
	})
}

// alertOnLostMachine relies on Prometheus still having the list of machines from before the replacement.
func (c *cluster) alertOnLostMachine(t *testing.T) {
	c.awaitInstances(t, `ALERTS{alertname="ChordNodeDown",instance=~"10.0.0.3:.*"}`, "10.0.0.3")
	config := c.workstation.must(t, "cat prometheus.yml")
	require.Contains(t, config, "10.0.0.4:")
	require.NotContains(t, config, "10.0.0.3:")
}
