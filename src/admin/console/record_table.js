// The table of records and its parts, which several pages and dialogs show.
import { make, make_table, make_time, mark_truncated, max_path_bytes, plural, words } from './dom.js';

/** The states in which a record waits for an operator, as a value of the `state` filter. */
export const attention_states = 'blocked,undelivered';

const state_colors = { unknown: 'warn', no_owner: 'warn', undelivered: 'bad', completed: 'good', in_flight: 'info' };

export const records_url = (filter) => `#/records?${new URLSearchParams(filter)}`.replaceAll('%2C', ',');
export const record_url = (record) => `#/records/${record.id}`;

/** The filter for the records whose process is known to have ended, although their leases are still valid. */
export const no_owner = { state: 'in_flight', reason: 'no_owner' };

export const display_state = ({ state, cause }) => (cause === 'no_owner' ? cause : state);

export const has_recorded_error = (record) => record.server_error === true;

export function make_state(record) {
  if (has_recorded_error(record)) {
    return make('span.pill.bad', record.status < 500 ? 'recorded gRPC error' : `recorded error ${record.status}`);
  }
  const state = display_state(record);
  // A refusal, such as a declined payment, is also completed, but it must not look like a success.
  const color = record.status >= 400 ? 'plain' : state_colors[state] ?? 'plain';
  const name = state === 'unknown' ? 'outcome unknown' : words(state);
  return make(`span.pill.${color}`, record.status ? `${name} ${record.status}` : name);
}

/** Returns a sentence that says how far back an unfinished result of list_records() reaches, if that is known. */
export const describe_progress = ({ next, searched_until }) =>
  next && searched_until && [' The search has reached records from about ', make_time(searched_until), '.'];

/** Returns a sentence about the records that list_records() could not compare with its filter, if there are any. */
export const describe_unreadable = ({ unreadable }) =>
  unreadable > 0 && ` ${plural(unreadable, 'record')} could not be compared with the filter and may also match.`;

/** Returns a warning about the records that match a filter only in the beginning of a value, if there are any. */
export function describe_partial_matches(records) {
  const count = records.filter((record) => record.partial_match).length;
  return count > 0 && `For ${plural(count, 'record')}, the stored value is incomplete, so only the beginning was `
    + 'compared. Such a record can belong to another request, so check each one.';
}

/** Returns the method and path. A record without a summary, such as a tombstone, has only a reference. */
export const request_line = ({ request, key_hash }) =>
  (request ? `${request.method} ${mark_truncated(request.path, max_path_bytes)}` : key_hash);

export const make_labels = ({ labels }) => Object.entries(labels).map(([name, value]) => make('a.label',
  [make('span', `${name}=`), mark_truncated(value)], { href: records_url({ label: `${name}=${value}` }) }));

/** Returns what `request_id` contains. If the client sent no request ID, it is the trace ID of the first attempt. */
export function request_id_name({ request, trace_id, attempt }) {
  if (request?.request_id === trace_id) return 'trace ID';
  return attempt > 1 && /^[0-9a-f]{32}$/.test(request?.request_id) ? 'request or trace ID' : 'request ID';
}

/** Returns the labels or, if there are none, the request or trace ID, so that similar requests can be told apart. */
export function make_identifiers(record) {
  const labels = make_labels(record);
  if (labels.length > 0 || !record.request?.request_id) return labels;
  return make('span.label', [make('span', `${request_id_name(record)} `), mark_truncated(record.request.request_id)]);
}

const record_columns = {
  Request: (record) => make('td.request', make('a', request_line(record), { href: record_url(record) })),
  Labels: (record) => make('td.labels', make_identifiers(record)),
  Route: (record) => make('td.route', record.route),
  State: (record) => make('td', make_state(record)),
  Created: (record) => make('td', make_time(record.created_at)),
  Reason: (record) => make('td.reason', record.reason),
};

/** Creates a table with the named columns of `record_columns`, followed by `extra_columns`. */
export function make_record_table(records, names = Object.keys(record_columns), extra_columns = {}) {
  const columns = Object.fromEntries(names.map((name) => [name, record_columns[name]]));
  const table = make_table({ ...columns, ...extra_columns }, records);
  table.className = 'records';
  return table;
}
