// The web console, a client of the admin API. Record data is always inserted as text to prevent HTML injection.
const $ = (selector, root = document) => root.querySelector(selector);
const token_name = 'oncegate admin token';
const refresh_ms = 2000;

const make = (name, content = '', attributes = {}) => {
  const element = Object.assign(document.createElement(name), attributes);
  element.append(...[content].flat());
  return element;
};

class ApiError extends Error {
  constructor(status, text) { super(text); this.status = status; }
}

async function call_api(path, payload) {
  const token = sessionStorage.getItem(token_name);
  const headers = { ...(token && { Authorization: `Bearer ${token}` }), ...(payload && { 'Content-Type': 'application/json' }) };
  const response = await fetch(path, { method: payload ? 'POST' : 'GET', headers, body: payload && JSON.stringify(payload) });
  const text = await response.text();
  const is_json = (response.headers.get('Content-Type') ?? '').includes('json');
  const value = is_json ? JSON.parse(text) : text;
  if (!response.ok) throw new ApiError(response.status, value.detail ?? value.title ?? `status ${response.status}`);
  return value;
}

// --- Request rates, computed from the Prometheus metrics

let previous_sample = null;
let refresh_timer = 0;

function parse_request_counts(metrics) {
  const counts = new Map();
  for (const line of metrics.split('\n')) {
    const sample = /^oncegate_requests_total\{(.*)\} (\S+)$/.exec(line);
    if (!sample) continue;
    const labels = Object.fromEntries([...sample[1].matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(([, name, value]) => [name, value]));
    counts.set(`${labels.route}\n${labels.outcome}`, Number(sample[2]));
  }
  return { at: performance.now(), counts };
}

function show_rates(now) {
  const rows = [...now.counts].filter(([, count]) => count > 0).sort(([a], [b]) => a.localeCompare(b)).map(([name, count]) => {
    const [route, outcome] = name.split('\n');
    const rate = previous_sample ? (count - (previous_sample.counts.get(name) ?? 0)) / ((now.at - previous_sample.at) / 1000) : 0;
    return make('tr', [make('td', route || '(no route)'), make('td', outcome.replaceAll('_', ' ')),
      make('td', rate.toFixed(1), { className: 'number' }), make('td', String(count), { className: 'number' })]);
  });
  $('#rates tbody').replaceChildren(...rows);
  previous_sample = now;
}

async function refresh() {
  try {
    const ready = await fetch('/readyz').then((response) => response.json());
    show_rates(parse_request_counts(await call_api('/metrics')));
    $('#state').textContent = ready.ready ? 'Ready' : `Not ready: ${ready.reasons.join(', ')}`;
  } catch (error) {
    if (error.status === 401) return show_sign_in('');
    $('#state').textContent = 'The proxy is not responding';
  }
  clearTimeout(refresh_timer);
  refresh_timer = setTimeout(refresh, refresh_ms);
}

// --- Records

const format_time = (time) => (time ? new Date(time).toLocaleString() : '');
const format_state = (state) => state.replaceAll('_', ' ');

async function show_records(cursor = '') {
  const filters = new FormData($('#filter'));
  const query = new URLSearchParams({ limit: '50', ...(cursor && { cursor }) });
  for (const [name, value] of filters) if (value) query.set(name, value);
  const page = await call_api(`/v1/records?${query}`);
  const rows = page.records.map((record) => {
    const open = make('button', `${record.id.slice(16, 32)}…`, { type: 'button', className: 'link', title: record.id });
    open.addEventListener('click', () => show_record(record.id));
    return make('tr', [make('td', open), make('td', record.route), make('td', format_state(record.state)), make('td', format_time(record.created_at)),
      make('td', String(record.attempt)), make('td', record.reason ?? '')]);
  });
  if (!cursor) $('#records tbody').replaceChildren();
  $('#records tbody').append(...rows);
  $('#more').hidden = !page.next;
  $('#more').onclick = () => report_errors($('#more').parentElement, () => show_records(page.next));
}

function build_timeline(record, events) {
  const timeline = [[record.created_at, 'The record was created.']];
  if (record.attempt > 1) timeline.push([null, `The request was forwarded again (attempt ${record.attempt}).`]);
  if (record.recovery_point) timeline.push([null, `The upstream reached recovery point ${record.recovery_point.name}.`]);
  if (record.state === 'in_flight') timeline.push([record.lease_until, 'The lease expires unless it is renewed.']);
  if (record.completed_at) timeline.push([record.completed_at, record.reason ? `Completed: ${record.reason}.` : 'The response was recorded.']);
  timeline.push([record.expires_at, 'The key expires.']);
  for (const event of events) {
    const description = `${format_state(event.outcome)}, status ${event.status || 'none'}${event.attempt && !event.replayed ? `, attempt ${event.attempt}` : ''}`;
    timeline.push([event.time, `Request to this instance: ${description}.`]);
  }
  return timeline.sort(([a], [b]) => (a && b ? a.localeCompare(b) : 0));
}

function show_response(record) {
  $('#recorded-response').hidden = !record.status;
  const fields = [...(record.headers ?? []), ...(record.trailers ?? [])];
  const head = fields.map(([name, value]) => `${name}: ${value}`).join('\n');
  const bytes = Uint8Array.from(atob(record.body ?? ''), (character) => character.charCodeAt(0));
  $('#recorded-response pre').textContent = `${record.status}\n${head}\n\n${new TextDecoder().decode(bytes.slice(0, 65536))}`;
}

async function show_record(id) {
  const record = await call_api(`/v1/records/${id}`);
  const { events } = await call_api(`/v1/records/${id}/events`);
  const fields = { ID: record.id, Route: record.route, State: format_state(record.state), Reason: record.reason, Attempt: record.attempt,
    'Key hash': record.key_hash, 'Trace ID': record.trace_id, Fingerprint: record.fingerprint };
  $('#record dl').replaceChildren(...Object.entries(fields).filter(([, value]) => value).flatMap(([name, value]) => [make('dt', name), make('dd', String(value))]));
  $('#timeline').replaceChildren(...build_timeline(record, events).map(([time, description]) => make('li', [...(time ? [make('time', format_time(time), { dateTime: time })] : []), description])));
  show_response(record);
  const allowed = { release: record.state !== 'in_flight', resolve: ['unknown', 'undelivered'].includes(record.state), redeliver: record.state === 'undelivered' };
  for (const button of $('#actions').children) {
    button.hidden = !allowed[button.dataset.action];
    button.onclick = () => confirm_change(record, button.dataset.action);
  }
  if (!$('#record').open) $('#record').showModal();
}

// --- Record changes, which require confirmation and a reason

const changes = {
  release: ['Release key', 'The record will be deleted and the next request with this key will be forwarded. The operation may be executed twice.'],
  resolve: ['Resolve record', 'All retries will receive this response and will not be forwarded to the upstream.'],
  redeliver: ['Redeliver request', 'The stored request will be resent to the upstream. The operation may be executed twice.'],
};
const duplicate_warning = 'The last attempt may have been executed, and this route does not retry such requests automatically. Check the upstream first to avoid executing the request twice.';

function confirm_change(record, action) {
  const dialog = $('#change');
  const form = $('form', dialog);
  const [title, description] = changes[action];
  form.reset();
  $('#change-title').textContent = title;
  const allow_duplicate = action === 'redeliver' && record.delivery.maybe_executed;
  $('#change-description').textContent = allow_duplicate ? duplicate_warning : description;
  $('#response').hidden = action !== 'resolve';
  $('[type=submit]', form).textContent = title;
  $('.error', form).textContent = '';
  form.onsubmit = async (event) => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(form));
    const payload = { reason: values.reason, actor: 'console' };
    if (action === 'release') payload.state = record.state; // fails if the state has changed since it was displayed
    if (allow_duplicate) payload.maybe_executed = true; // the operator has confirmed the warning
    if (action === 'resolve') Object.assign(payload, { status: Number(values.status), headers: [['Content-Type', values.type]], body_text: values.body });
    await report_errors(form, async () => {
      await call_api(`/v1/records/${record.id}/${action}`, payload);
      dialog.close();
      $('#record').close();
      await show_records();
    });
  };
  dialog.showModal();
}

// --- Policies and record lookup

function show_policies({ routes }) {
  $('#policies').replaceChildren(...routes.map((route) => make('details', [make('summary', route.route), make('pre', JSON.stringify(route, null, 2))])));
  const select = $('#by-key [name=route]');
  select.replaceChildren(...routes.map((route) => make('option', route.route)));
  const show_scope = () => {
    const parts = routes.find((route) => route.route === select.value)?.scope.filter((part) => part !== 'route') ?? [];
    $('#scope').replaceChildren(...parts.map((part) => make('label', [`${part} `, make('input', '', { name: part.replace('?', ''), required: !part.endsWith('?'), autocomplete: 'off' })])));
  };
  select.onchange = show_scope;
  show_scope();
}

// Runs `callback` and displays any error in `container`, or in the status line if it has no error element.
async function report_errors(container, callback) {
  const error_element = $('.error', container) ?? $('#state');
  error_element.textContent = '';
  try {
    await callback();
  } catch (error) {
    if (error.status === 401) return show_sign_in('');
    error_element.textContent = error.message;
  }
}

function on_submit(selector, callback) {
  $(selector).addEventListener('submit', (event) => {
    event.preventDefault();
    const container = event.target.closest('section') ?? event.target;
    report_errors(container, () => callback(Object.fromEntries(new FormData(event.target))));
  });
}

on_submit('#filter', () => show_records());
on_submit('#by-id', ({ id }) => show_record(id));
on_submit('#by-key', async ({ route, key, ...scope }) => {
  const values = Object.fromEntries(Object.entries(scope).filter(([, value]) => value));
  show_record((await call_api('/v1/records/lookup', { route, scope: values, key })).id);
});
for (const button of document.querySelectorAll('[data-close]')) button.addEventListener('click', () => button.closest('dialog').close());

// --- Authentication

function show_sign_in(message) {
  clearTimeout(refresh_timer);
  sessionStorage.removeItem(token_name);
  $('#dashboard').hidden = true;
  $('#sign-out').hidden = true;
  $('#login').hidden = false;
  $('#state').textContent = 'Not signed in';
  $('#login .error').textContent = message;
  $('#login input').focus();
}

async function show_dashboard() {
  try {
    show_policies(await call_api('/v1/policies'));
  } catch (error) {
    const has_token = sessionStorage.getItem(token_name) !== null;
    if (error.status === 401) return show_sign_in(has_token ? 'The token is invalid.' : '');
    throw error;
  }
  $('#login').hidden = true;
  $('#dashboard').hidden = false;
  $('#sign-out').hidden = sessionStorage.getItem(token_name) === null;
  await report_errors($('#filter').parentElement, () => show_records());
  refresh();
}

$('#login').addEventListener('submit', (event) => {
  event.preventDefault();
  sessionStorage.setItem(token_name, new FormData(event.target).get('token'));
  event.target.reset();
  show_dashboard();
});
$('#sign-out').addEventListener('click', () => show_sign_in(''));
show_dashboard();
