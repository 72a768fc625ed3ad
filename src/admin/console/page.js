// The console: a page over the admin API and nothing else. Whatever comes from records is put in as text, never as markup.
const $ = (selector, from = document) => from.querySelector(selector);
const token_name = 'oncegate admin token';
const refresh_ms = 2000;

const make = (name, content = '', attributes = {}) => {
  const element = Object.assign(document.createElement(name), attributes);
  element.append(...[content].flat());
  return element;
};

class Refused extends Error {
  constructor(status, text) { super(text); this.status = status; }
}

async function ask(path, content) {
  const token = sessionStorage.getItem(token_name);
  const headers = { ...(token && { Authorization: `Bearer ${token}` }), ...(content && { 'Content-Type': 'application/json' }) };
  const answer = await fetch(path, { method: content ? 'POST' : 'GET', headers, body: content && JSON.stringify(content) });
  const text = await answer.text();
  const is_json = (answer.headers.get('Content-Type') ?? '').includes('json');
  const value = is_json ? JSON.parse(text) : text;
  if (!answer.ok) throw new Refused(answer.status, value.detail ?? value.title ?? `status ${answer.status}`);
  return value;
}

// --- rates by outcome, from the metrics that Prometheus reads

let before = null;
let next_refresh = 0;

function requests_in(metrics) {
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
    const rate = before ? (count - (before.counts.get(name) ?? 0)) / ((now.at - before.at) / 1000) : 0;
    return make('tr', [make('td', route || '(no route)'), make('td', outcome.replaceAll('_', ' ')),
      make('td', rate.toFixed(1), { className: 'number' }), make('td', String(count), { className: 'number' })]);
  });
  $('#rates tbody').replaceChildren(...rows);
  before = now;
}

async function refresh() {
  try {
    const ready = await fetch('/readyz').then((answer) => answer.json());
    show_rates(requests_in(await ask('/metrics')));
    $('#state').textContent = ready.ready ? 'Ready' : `Not ready: ${ready.reasons.join(', ')}`;
  } catch (fault) {
    if (fault.status === 401) return sign_in('');
    $('#state').textContent = 'The proxy does not answer';
  }
  clearTimeout(next_refresh);
  next_refresh = setTimeout(refresh, refresh_ms);
}

// --- records

const time_text = (time) => (time ? new Date(time).toLocaleString() : '');
const state_text = (state) => state.replaceAll('_', ' ');

async function show_records(cursor = '') {
  const wanted = new FormData($('#filter'));
  const query = new URLSearchParams({ limit: '50', ...(cursor && { cursor }) });
  for (const [name, value] of wanted) if (value) query.set(name, value);
  const page = await ask(`/v1/records?${query}`);
  const rows = page.records.map((record) => {
    const open = make('button', `${record.id.slice(16, 32)}…`, { type: 'button', className: 'link', title: record.id });
    open.addEventListener('click', () => show_record(record.id));
    return make('tr', [make('td', open), make('td', record.route), make('td', state_text(record.state)), make('td', time_text(record.created_at)),
      make('td', String(record.attempt)), make('td', record.reason ?? '')]);
  });
  if (!cursor) $('#records tbody').replaceChildren();
  $('#records tbody').append(...rows);
  $('#more').hidden = !page.next;
  $('#more').onclick = () => guarded($('#more').parentElement, () => show_records(page.next));
}

function story_of(record, events) {
  const story = [[record.created_at, 'The key was accepted.']];
  if (record.attempt > 1) story.push([null, `It was forwarded again: this is attempt ${record.attempt}.`]);
  if (record.recovery_point) story.push([null, `The upstream came as far as ${record.recovery_point.name}.`]);
  if (record.state === 'in_flight') story.push([record.lease_until, 'The lease ends then, unless it is renewed.']);
  if (record.completed_at) story.push([record.completed_at, record.reason ? `Completed: ${record.reason}.` : 'The answer was recorded.']);
  story.push([record.expires_at, 'The key expires.']);
  for (const event of events) {
    const what = `${state_text(event.outcome)}, status ${event.status || 'none'}${event.attempt && !event.replayed ? `, attempt ${event.attempt}` : ''}`;
    story.push([event.time, `Request here: ${what}.`]);
  }
  return story.sort(([a], [b]) => (a && b ? a.localeCompare(b) : 0));
}

function show_answer(record) {
  $('#answer').hidden = !record.status;
  const head = (record.headers ?? []).map(([name, value]) => `${name}: ${value}`).join('\n');
  const bytes = Uint8Array.from(atob(record.body ?? ''), (character) => character.charCodeAt(0));
  $('#answer pre').textContent = `${record.status}\n${head}\n\n${new TextDecoder().decode(bytes.slice(0, 65536))}`;
}

async function show_record(id) {
  const record = await ask(`/v1/records/${id}`);
  const { events } = await ask(`/v1/records/${id}/events`);
  const facts = { Id: record.id, Route: record.route, State: state_text(record.state), Reason: record.reason, Attempt: record.attempt,
    'Key hash': record.key_hash, 'Trace id': record.trace_id, Fingerprint: record.fingerprint };
  $('#record dl').replaceChildren(...Object.entries(facts).filter(([, value]) => value).flatMap(([name, value]) => [make('dt', name), make('dd', String(value))]));
  $('#timeline').replaceChildren(...story_of(record, events).map(([time, what]) => make('li', [...(time ? [make('time', time_text(time), { dateTime: time })] : []), what])));
  show_answer(record);
  const may = { release: record.state !== 'in_flight', resolve: ['unknown', 'undelivered'].includes(record.state), redeliver: record.state === 'undelivered' };
  for (const button of $('#actions').children) {
    button.hidden = !may[button.dataset.action];
    button.onclick = () => confirm_change(record, button.dataset.action);
  }
  if (!$('#record').open) $('#record').showModal();
}

// --- changes: each names what it means and wants a reason

const changes = {
  release: ['Release the key', 'The record is removed. The next request with this key is forwarded as a new one: it may do again what was done already.'],
  resolve: ['Record an answer', 'Every retry gets this answer from now on, and the upstream is not asked again.'],
  redeliver: ['Deliver again', 'The stored request is sent to the upstream again. It may do again what was done already.'],
};
const maybe_executed = 'The last attempt may have been executed, and this route repeats nothing by itself. Ask the service first: sent again, it is done twice.';

function confirm_change(record, action) {
  const dialog = $('#change');
  const form = $('form', dialog);
  const [title, meaning] = changes[action];
  form.reset();
  $('#change-title').textContent = title;
  const allow_duplicate = action === 'redeliver' && record.delivery.maybe_executed;
  $('#change-means').textContent = allow_duplicate ? maybe_executed : meaning;
  $('#response').hidden = action !== 'resolve';
  $('[type=submit]', form).textContent = title;
  $('.fault', form).textContent = '';
  form.onsubmit = async (event) => {
    event.preventDefault();
    const given = Object.fromEntries(new FormData(form));
    const content = { reason: given.reason, actor: 'console' };
    if (action === 'release') content.state = record.state; // as it is shown here: nothing that came meanwhile is taken away
    if (allow_duplicate) content.maybe_executed = true; // the dialog has said so
    if (action === 'resolve') Object.assign(content, { status: Number(given.status), headers: [['Content-Type', given.type]], body_text: given.body });
    await guarded(form, async () => {
      await ask(`/v1/records/${record.id}/${action}`, content);
      dialog.close();
      $('#record').close();
      await show_records();
    });
  };
  dialog.showModal();
}

// --- policies and look-up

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

/// Runs it, and says in the nearest place for faults what went wrong.
async function guarded(place, work) {
  const fault_text = $('.fault', place) ?? $('#state');
  fault_text.textContent = '';
  try {
    await work();
  } catch (fault) {
    if (fault.status === 401) return sign_in('');
    fault_text.textContent = fault.message;
  }
}

function on_submit(selector, work) {
  $(selector).addEventListener('submit', (event) => {
    event.preventDefault();
    guarded(event.target.closest('section, form'), () => work(Object.fromEntries(new FormData(event.target))));
  });
}

on_submit('#filter', () => show_records());
on_submit('#by-id', ({ id }) => show_record(id));
on_submit('#by-key', async ({ route, key, ...scope }) => {
  const given = Object.fromEntries(Object.entries(scope).filter(([, value]) => value));
  show_record((await ask('/v1/records/lookup', { route, scope: given, key })).id);
});
for (const button of document.querySelectorAll('[data-close]')) button.addEventListener('click', () => button.closest('dialog').close());

// --- coming in

function sign_in(fault) {
  clearTimeout(next_refresh);
  sessionStorage.removeItem(token_name);
  $('#desk').hidden = true;
  $('#leave').hidden = true;
  $('#login').hidden = false;
  $('#state').textContent = 'Not signed in';
  $('#login .fault').textContent = fault;
  $('#login input').focus();
}

async function open_desk() {
  try {
    show_policies(await ask('/v1/policies'));
  } catch (fault) {
    const tried = sessionStorage.getItem(token_name) !== null;
    if (fault.status === 401) return sign_in(tried ? 'That token is not the right one.' : '');
    throw fault;
  }
  $('#login').hidden = true;
  $('#desk').hidden = false;
  $('#leave').hidden = sessionStorage.getItem(token_name) === null;
  await guarded($('#filter').parentElement, () => show_records());
  refresh();
}

$('#login').addEventListener('submit', (event) => {
  event.preventDefault();
  sessionStorage.setItem(token_name, new FormData(event.target).get('token'));
  event.target.reset();
  open_desk();
});
$('#leave').addEventListener('click', () => sign_in(''));
open_desk();
