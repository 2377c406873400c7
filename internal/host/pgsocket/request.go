package pgsocket

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

const (
	// maxPrepared and maxName bound a connection's prepared statements. The driver prepares each statement once.
	maxPrepared = 128
	maxName     = 256
)

var errDriverOptions = errors.New("chord-plugin supports only the driver's default way to run statements; " +
	"remove default_query_exec_mode and prefer_simple_protocol from connection_url")

// A portal is a prepared statement with its parameters. A request has at most one.
type portal struct {
	*statement
	args args
	// format is that of the result's column.
	format int16
	// due is set by Execute. The statement runs at the Sync that follows, when nothing of the request is left to read.
	due bool
}

// handle processes one message of a request.
func (c *conn) handle(msg pgproto3.FrontendMessage) error {
	_, isSync := msg.(*pgproto3.Sync)
	if c.portal.due && !isSync {
		return errDriverOptions
	}
	switch msg := msg.(type) {
	case *pgproto3.Query:
		return c.query(msg.String)
	case *pgproto3.Parse:
		return c.parse(msg)
	case *pgproto3.Describe:
		return c.describe(msg)
	case *pgproto3.Bind:
		return c.bind(msg)
	case *pgproto3.Execute:
		if c.portal.statement == nil || msg.MaxRows != 0 {
			return errDriverOptions
		}
		c.portal.due = true
	case *pgproto3.Close:
		if msg.ObjectType == 'S' {
			delete(c.prepared, msg.Name)
		}
		c.send(&pgproto3.CloseComplete{})
	case *pgproto3.Sync:
		if c.portal.due {
			return c.execute(c.portal.statement, c.portal.args)
		}
	}
	return nil
}

// query runs a statement without preparing it. Hosts do so only with those that have neither parameters nor rows.
func (c *conn) query(sql string) error {
	normalized, product := hostsql.Normalize(sql)
	if name, ok := hostsql.Deallocated(normalized); ok {
		delete(c.prepared, name)
		c.send(&pgproto3.CommandComplete{CommandTag: []byte("DEALLOCATE")})
		return nil
	}
	switch st := statements[normalized]; {
	case st == ping:
		return c.execute(st, nil)
	case st != nil && (len(st.params) > 0 || st.column != noRows):
		return errDriverOptions
	}
	st, err := c.recognize(sql, normalized, product)
	if err != nil {
		return err
	}
	return c.execute(st, nil)
}

// recognize looks up a host's statement, and makes the connection one of that host's. Others may connect too, even from
// the host's process, as its database secrets engine does. Their statements must not be held against the host.
// normalized and product are the results of hostsql.Normalize.
func (c *conn) recognize(sql, normalized, product string) (*statement, error) {
	st := statements[normalized]
	if c.host == nil {
		if st == nil && !hostsql.NamesColumns(normalized) {
			return nil, errNotADatabase
		}
		if err := c.s.join(c, st == checkVersion || st == cockroachStart); err != nil {
			return nil, err
		}
	}
	if st == nil && hostsql.OnlyReads(normalized) {
		return nil, c.host.refuseQuery(sql)
	}
	if st == nil {
		return nil, c.host.refuseStatement(sql)
	}
	if product != "" {
		c.s.mu.Lock()
		c.host.product = product
		c.host.oldStanza = c.host.oldStanza || hostsql.IsVaultOnPostgreSQL(sql)
		c.s.mu.Unlock()
	}
	return st, nil
}

func (c *conn) parse(msg *pgproto3.Parse) error {
	if len(c.prepared) == maxPrepared || len(msg.Name) > maxName {
		return errDriverOptions
	}
	normalized, product := hostsql.Normalize(msg.Query)
	st, err := c.recognize(msg.Query, normalized, product)
	if err != nil {
		return err
	}
	c.prepared[msg.Name] = st
	c.driver.Store(driverOf(msg.Name))
	c.send(&pgproto3.ParseComplete{})
	return nil
}

func (c *conn) describe(msg *pgproto3.Describe) error {
	st := c.portal.statement
	if msg.ObjectType == 'S' {
		st = c.prepared[msg.Name]
	}
	if st == nil {
		return errDriverOptions
	}
	if msg.ObjectType == 'S' {
		c.send(&pgproto3.ParameterDescription{ParameterOIDs: st.params})
	}
	if st.column == noRows {
		c.send(&pgproto3.NoData{})
		return nil
	}
	column := pgproto3.FieldDescription{
		Name: []byte("value"), DataTypeOID: st.column, DataTypeSize: -1, TypeModifier: -1, Format: c.portal.format,
	}
	c.send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{column}})
	return nil
}

// bind accepts and returns bytes only in the binary format. Text is the same in both.
func (c *conn) bind(msg *pgproto3.Bind) error {
	st, format := c.prepared[msg.PreparedStatement], formatOf(msg.ResultFormatCodes, 0)
	if st == nil || len(msg.Parameters) != len(st.params) {
		return errDriverOptions
	}
	// A driver that has not asked for the result's type would get past the first statement, and fail at the first read.
	if st.column != noRows && len(msg.ResultFormatCodes) == 0 {
		return errDriverOptions
	}
	if st.column == typeBytes && format != pgproto3.BinaryFormat {
		return errDriverOptions
	}
	a := args(msg.Parameters)
	for i, param := range a {
		isBinary := formatOf(msg.ParameterFormatCodes, i) == pgproto3.BinaryFormat
		switch {
		case st.params[i] == typeBytes && !isBinary && param != nil:
			return errDriverOptions
		case st.params[i] != typeInt || !isBinary:
		case len(param) != 8:
			return errDriverOptions
		default:
			a[i] = strconv.AppendInt(nil, int64(binary.BigEndian.Uint64(param)), 10)
		}
	}
	c.portal = portal{statement: st, args: a, format: format}
	c.send(&pgproto3.BindComplete{})
	return nil
}

// formatOf returns the format of a parameter or a column. A single code applies to all.
func formatOf(codes []int16, i int) int16 {
	if len(codes) == 0 {
		return pgproto3.TextFormat
	}
	return codes[min(i, len(codes)-1)]
}

// execute runs a statement, and sends its result.
func (c *conn) execute(st *statement, a args) error {
	r, err := c.run(st, a)
	if err != nil {
		return err
	}
	var row pgproto3.DataRow
	for i := range r.rows {
		row.Values = r.rows[i : i+1]
		c.send(&row)
	}
	if r.tag == "" {
		c.send(&pgproto3.EmptyQueryResponse{})
	} else {
		c.send(&pgproto3.CommandComplete{CommandTag: []byte(r.tag)})
	}
	return nil
}
