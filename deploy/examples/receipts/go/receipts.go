package main

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"
)

// ReceiptsSchema creates the table on SQLite or PostgreSQL.
const ReceiptsSchema = `
CREATE TABLE receipts (id text PRIMARY KEY, status smallint, headers text, body bytea, created_at timestamp NOT NULL);
CREATE INDEX receipts_created_at ON receipts (created_at);`

// A TxHandler writes only through tx, and does not end it. After a database error, it must write nothing more,
// because SQLite may have ended the transaction.
type TxHandler func(w http.ResponseWriter, r *http.Request, tx *sql.Tx)

// WithReceipt commits the handler's writes together with its response. Wrap the result in the authentication.
func WithReceipt(db *sql.DB, handler TxHandler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.Header.Get("Idempotency-Operation")
		res, err := execute(db, id, handler, r)
		if err != nil {
			log.Printf("%s %q: %v", r.Method, r.URL.Path, err)
			http.Error(w, "internal server error", http.StatusInternalServerError)
			return
		}
		for name, values := range res.header {
			if name == "Set-Cookie" {
				values = append(w.Header()[name], values...)
			}
			w.Header()[name] = values
		}
		if id != "" && res.status < 400 {
			w.Header().Set("Idempotency-Receipt", "committed")
		} else if id != "" {
			w.Header().Set("Idempotency-Receipt", "rolled-back")
		}
		w.WriteHeader(res.status)
		w.Write(res.body)
	})
}

func execute(db *sql.DB, id string, handler TxHandler, r *http.Request) (*response, error) {
	// The transaction continues after a disconnect, so that a slow operation can finish before the next retry.
	tx, err := db.Begin()
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()

	if id != "" {
		// The insert waits for an overlapping attempt.
		err := tx.QueryRow(`INSERT INTO receipts (id, created_at) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING id`,
			id, time.Now().UTC()).Scan(&id)
		if errors.Is(err, sql.ErrNoRows) {
			return loadResponse(tx, id)
		} else if err != nil {
			return nil, err
		}
	}
	res := &response{header: http.Header{}}
	handler(res, r, tx)
	switch {
	case res.streamed:
		return nil, errors.New("a receipt cannot hold a streamed response")
	case res.status == 0: // A handler often returns without a response when its context is canceled.
		return nil, errors.New("the handler wrote no response")
	case res.status >= 400:
		return res, nil
	}
	if id != "" {
		if err := saveResponse(tx, id, res); err != nil {
			return nil, fmt.Errorf("cannot save the receipt: %w", err)
		}
	}
	return res, tx.Commit()
}

// saveResponse returns sql.ErrNoRows if the database has already rolled the transaction back.
func saveResponse(tx *sql.Tx, id string, res *response) error {
	headers, err := json.Marshal(res.header)
	if err != nil {
		return err
	}
	return tx.QueryRow(`UPDATE receipts SET status = $1, headers = $2, body = $3
		WHERE id = $4 AND status IS NULL RETURNING id`, res.status, string(headers), res.body, id).Scan(&id)
}

func loadResponse(tx *sql.Tx, id string) (*response, error) {
	var res response
	var headers []byte
	row := tx.QueryRow(`SELECT status, headers, body FROM receipts WHERE id = $1`, id)
	if err := row.Scan(&res.status, &headers, &res.body); err != nil {
		return nil, err
	}
	return &res, json.Unmarshal(headers, &res.header)
}

// DeleteOldReceipts deletes the receipts that are older than age. Their operations can then execute again.
func DeleteOldReceipts(db *sql.DB, age time.Duration) error {
	_, err := db.Exec(`DELETE FROM receipts WHERE created_at < $1`, time.Now().UTC().Add(-age))
	return err
}

// response is an http.ResponseWriter that sends nothing.
type response struct {
	status   int
	header   http.Header
	body     []byte
	streamed bool
}

func (r *response) Header() http.Header { return r.header }
func (r *response) Flush()              { r.streamed = true }

func (r *response) WriteHeader(status int) {
	if r.status == 0 && status >= 200 {
		r.status = status
	}
}

func (r *response) Write(data []byte) (int, error) {
	if r.streamed {
		return 0, http.ErrNotSupported
	}
	r.WriteHeader(http.StatusOK)
	r.body = append(r.body, data...)
	return len(data), nil
}
