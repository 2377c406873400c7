// Package drivers tests the PostgreSQL socket of a real agent with each generation of the hosts' driver, pgx. The tests
// need Linux. make clients-test runs them twice, because pgx 5 has drained abandoned connections since 5.11.
package drivers
