// The page of one record, with its request, its timeline and the changes that its state allows.
import { set_read_time } from './age.js';
import { ApiError, call_api } from './api.js';
import { confirm_change } from './changes.js';
import { $, $$, fill, make, make_time, mark_truncated, max_path_bytes, words } from './dom.js';
import {
  attention_states, display_state, has_recorded_error, make_labels, make_state, records_url, request_id_name,
  request_line,
} from './record_table.js';
import { format_response, make_download } from './response.js';

const advice = {
  unknown: 'The upstream may have executed this request, and only the data of your service can show that it did not. '
    + 'If it did, resolve the record with the response that the client should receive. If it did not, release the key '
    + 'so that the next retry executes.',
  undelivered: 'Background delivery has stopped. Fix the cause, then redeliver the request.',
  in_flight: 'The request is running or queued. If its instance has crashed, the outcome becomes unknown when the '
    + 'lease expires.',
  no_owner: 'The process that handled this request has ended, but the upstream may still be executing it. Retries and '
    + 'changes must wait until the lease expires.',
  completed: 'Only a retry from the same caller receives the recorded response. A request with other credentials, such '
    + 'as a new opaque token, can count as another caller.',
  not_replayable: 'The request was executed, but its response was not stored.',
  tombstone: 'The key has expired. Only a marker of its earlier use remains.',
};
const receipt_advice = 'This request uses receipts, so a retry resolves it: the upstream returns the saved result or '
  + 'executes the request once. If no retry arrives, search the receipts for the operation ID. A release does not '
  + 'delete the receipt.';
const recorded_error_advice = 'Retries from the same caller receive this error until the key expires. The request may '
  + 'have executed before it failed, so release the key only if the data of your service shows that it did not.';
const async_advice = 'This route queues its requests, so a retry from the same caller receives the acknowledgment, not '
  + 'the recorded response.';
const passed_advice = 'A newer event for the same entity has passed this one. Redeliver it out of order if the receiver '
  + 'still needs it. Otherwise, release it.';
const discarded_advice = 'The event was discarded instead of being delivered, because a newer one for its entity had '
  + 'been sent.';
/** The values of `delivery.cause` while a redelivered request has not failed. */
const pending_causes = [
  'redelivered', 'sending', 'waiting', 'next_in_order', 'backlog', 'busy', 'requeued', 'order_check'];

let wanted_id = null;
let displayed = null;
let redelivery_notice = null;
let response_number = 0;  // Increases whenever a response that is being read is no longer wanted.

const has_unknown_outcome = (record) => record.state === 'unknown';
const is_resolvable = (record) => has_unknown_outcome(record) || record.state === 'undelivered';

function allowed_actions(record) {
  const running = record.state === 'in_flight' && !record.delivery;
  return { resolve: is_resolvable(record), redeliver: Boolean(record.delivery), release: !running };
}

/** Returns the events that follow from the store's timestamps, as pairs of a time and a text. */
function store_events(record) {
  const lease_expired = has_unknown_outcome(record) && Date.parse(record.lease_until) <= Date.now();
  return [
    [record.created_at, 'The record was created.'],
    [record.state === 'in_flight' && !record.delivery && record.lease_until, 'The lease expires unless it is renewed.'],
    [lease_expired && record.lease_until, 'The lease ended without a recorded response.'],
    [record.delivery?.next_attempt_at, 'The next delivery attempt is due.'],
    [record.completed_at, record.status ? `A ${record.status} response was recorded.` : 'The request ended.'],
    [record.expires_at, record.state === 'tombstone' ? 'The key expired.' : 'The key expires.'],
  ].filter(([time]) => time);
}

/** Returns the sentences that explain why the request of an event was rejected. */
const rejection_reason = ({ detail, credential }) =>
  [detail, credential && `The credential ${credential} differed.`].filter(Boolean).join(' ');

/** Merges the store's timestamps with this instance's requests, and combines consecutive entries that are equal. */
function build_timeline(record, requests) {
  const describe = ({ outcome, status, ...event }) =>
    `A request ended with ${status ? `status ${status}` : 'no response'} (${words(outcome)}). ` +
    rejection_reason(event);
  const events = [
    ...store_events(record).map(([time, text]) => ({ time, text, source: 'Store' })),
    ...requests.map((request) => ({ time: request.time, text: describe(request), source: 'This instance' })),
  ].sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  const timeline = [];
  for (const event of events) {
    const last = timeline.at(-1);
    if (last?.text === event.text) Object.assign(last, { count: last.count + 1, until: event.time });
    else timeline.push({ ...event, count: 1 });
  }
  return timeline;
}

const make_event = ({ time, text, source, count, until }) => make(Date.parse(time) > Date.now() ? 'li.future' : 'li', [
  make('div.muted', [make_time(time), ` · ${source}`]), text,
  count > 1 && make('span.muted', [` ${count} times, until `, make_time(until)]),
]);

const make_terms = (pairs) => Object.entries(pairs).filter(([, value]) => value && value.length !== 0)
  .map(([name, value]) => [make('dt', name), make('dd', value)]);

function advice_for(record) {
  if (record.async && record.state === 'completed') return async_advice;
  if (record.cause === 'superseded') return discarded_advice;
  if (record.delivery?.order?.passed) return passed_advice;
  if (has_recorded_error(record)) return recorded_error_advice;
  return record.operation_id && has_unknown_outcome(record) ? receipt_advice : advice[display_state(record)];
}

/** The number increases whenever the record gets a new owner, which does not always send the request. */
function describe_attempt({ attempt, cause }) {
  if (attempt === 1) return attempt;
  return [attempt, ' ', make('span.muted', cause === 'resolved'
    ? '(includes the resolution by an operator, which did not send the request again)'
    : '(can include steps that do not send the request again, such as an outcome probe)')];
}

/** The count of deliveries can start again, but the record's attempt number cannot. */
function describe_deliveries({ attempt, delivery }) {
  if (!delivery || delivery.attempts >= attempt) return delivery?.attempts;
  return [delivery.attempts, ' ', make('span.muted', '(since the last redelivery, if there was one)')];
}

function describe_labels(record) {
  if (!record.request) return make('span.muted', 'The labels and the other details of the request are not available.');
  const labels = make_labels(record);
  const missing = (record.missing_labels ?? []).map((name) =>
    make('div.muted', `${name}: the request had no such value, or is older than this label.`));
  return labels.length + missing.length > 0 ? [...labels, ...missing] : make('span.muted', [
    "None. To match future records with the data of your service, add a label to the route's ",
    make('code', 'idempotency'), ' settings, for example ',
    make('code', 'record: { labels: { order: "json:/order_id" } }'), '.']);
}

function show_record(record, requests) {
  const { request, delivery } = record;
  fill($('#record h1'), request_line(record));
  fill($('#record-state'), make_state(record));
  fill($('#advice'), advice_for(record));
  fill($('#request'), make_terms({
    Labels: describe_labels(record), Method: request?.method, Host: mark_truncated(request?.host),
    Path: mark_truncated(request?.path, max_path_bytes),
    Route: make('a', record.route, { href: records_url({ route: record.route }) }), Upstream: request?.upstream,
    'Request ID': request_id_name(record) === 'request ID' && mark_truncated(request?.request_id),
    'Request or trace ID': request_id_name(record) === 'request or trace ID' && request.request_id,
  }));
  fill($('#details'), make_terms({
    Reason: record.reason, Attempt: describe_attempt(record), Instance: record.instance ?? 'not recorded',
    'Delivery attempts': describe_deliveries(record),
    'Last delivery': delivery?.reason !== record.reason && delivery?.reason,
    Reference: make('code', record.key_hash), 'Trace ID': record.trace_id && make('code', record.trace_id),
    'Operation ID': record.operation_id && make('code', record.operation_id),
    'Record ID': make('code', record.id), Fingerprint: make('code', record.fingerprint),
  }));
  fill($('#timeline'), build_timeline(record, requests).map(make_event));
  $('#response').hidden = !record.status;
  for (const button of $$('#record [data-action]')) button.hidden = !allowed_actions(record)[button.dataset.action];
}

/** Removes the notice that a request was queued, once that delivery has failed or its record is gone. */
function update_notice() {
  const { state, status, delivery } = displayed ?? {};
  const has_failed = state === 'in_flight' ? delivery && !pending_causes.includes(delivery.cause)
    : status >= 400 || !['completed', 'not_replayable'].includes(state);
  if (has_failed && $('#notice').textContent === redelivery_notice) fill($('#notice'), '');
}

export function close_response() {
  $('#response').open = false;
  response_number += 1;
  fill($('#response pre'), '');
  const link = $('#response a');
  URL.revokeObjectURL(link.href);
  link.hidden = true;
}

/** Reads the response only when the operator opens it, because each read is written to the audit log. */
async function open_response() {
  const number = ++response_number;
  fill($('#response pre'), 'Loading…');
  try {
    const record = await call_api(`/v1/records/${displayed.id}`);
    const text = record.status ? await format_response(record) : 'The record no longer has a response.';
    if (number !== response_number) return;
    fill($('#response pre'), text);
    if (record.body) Object.assign($('#response a'), make_download(record), { hidden: false });
  } catch (error) {
    if (number === response_number) fill($('#response pre'), error.message);
  }
}

async function load(id) {
  const path = `/v1/records/${id}`;
  try {
    const [record, { events }] = await Promise.all([call_api(`${path}?response=false`), call_api(`${path}/events`)]);
    if (id !== wanted_id) return;
    if (record.completed_at !== displayed?.completed_at) close_response();
    displayed = record;
    set_read_time('record', Date.now());
    show_record(record, events);
  } catch (error) {
    if (id !== wanted_id) return;
    if (error.status !== 404) throw error;
    displayed = null;
    set_read_time('record', Date.now());
    throw new ApiError(404, 'No record exists for this request. The key may have been released or may have expired. '
      + 'A response that allows a retry, such as 429, also leaves no record. Only the data of your service can show '
      + 'that the request did not execute.');
  } finally {
    $('#record').classList.toggle('unloaded', !displayed);
    update_notice();
  }
}

export async function open_record({ id }) {
  wanted_id = /^([0-9a-f]{32}){1,2}$/.test(id) ? id : null;
  displayed = null;
  close_response();
  set_read_time('record', undefined);
  $('#record').classList.add('unloaded');
  if (!wanted_id) throw new ApiError(404, 'The URL has no valid record ID or reference.');
  await load(id);
}

/** Reloads the record. It can be released in any state, and a retry creates it again if it is missing. */
export async function refresh_record() {
  if (wanted_id) await load(wanted_id);
}

export function set_up_record({ navigate, report_errors }) {
  $('#response').addEventListener('toggle', ({ target }) => (target.open ? open_response() : close_response()));
  for (const button of $$('#record [data-action]')) {
    button.addEventListener('click', () => report_errors(async () => {
      const { action } = button.dataset;
      const notice = await confirm_change(action, displayed);
      if (!notice) return;
      await navigate(action === 'release' ? records_url({ state: attention_states }) : location.hash);
      fill($('#notice'), notice);
      redelivery_notice = action === 'redeliver' ? $('#notice').textContent : null;
      update_notice();
    }));
  }
}
