// The entry point of the web console. It selects the page for the URL, polls the admin API and handles signing in.
import { ApiError, call_api, forget_token, has_token, set_token } from './api.js';
import { $, $$, fill, format_clock, format_count, make } from './dom.js';
import { count_attention, describe_upstream_outage, show_attention, show_overview } from './overview.js';
import { open_record, refresh_record, set_up_record } from './record.js';
import { open_records, refresh_records, set_up_records, show_attention_link, show_route_names } from './records.js';
import { show_report } from './report.js';
import { open_requests, refresh_requests, set_up_requests } from './requests.js';
import { open_policies, set_up_search } from './search.js';

const poll_ms = 2000;
/** A list is reloaded when the store's counts change, and at least this often. */
const list_max_age_ms = 30000;

/** `open` loads a page for a URL. `refresh` is called after each poll; `stale` says whether lists may be outdated. */
const pages = {
  overview: { title: 'Overview', open: show_attention, refresh: (stale) => stale && show_attention() },
  requests: { title: 'Requests', open: open_requests, refresh: refresh_requests },
  report: { title: 'Repeats', open: show_report, refresh: show_report },
  records: { title: 'Records', open: open_records, refresh: refresh_records },
  record: { title: 'Record', open: open_record, refresh: refresh_record },
  policies: { title: 'Policies', open: open_policies, refresh: () => {} },
};

let connected = false;  // Whether the admin API has accepted the token, if it needs one.
let observing = false;  // Whether the instance has no store, so that only the report and the requests apply.
let page_failed = false;  // Whether the page must be loaded again after an outage.
let refreshing = false;  // Whether refresh_page() is running.
let latest = null;  // The last overview and the time at which it arrived.
let listed = { counts: '', at: 0 };
let poll_timer = 0;
let poll_number = 0;

function read_url() {
  const [, path, search] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash);
  const [first, id] = path.split('/');
  const page = ['requests', 'report', 'records', 'policies'].includes(first) ? first : 'overview';
  const name = observing && page !== 'requests' ? 'report' : first === 'records' && id ? 'record' : page;
  const query = new URLSearchParams(search);
  return { name, id, query, window: ['15m', '60m'].includes(query.get('window')) ? query.get('window') : '5m' };
}

function show_error(error) {
  if (!(error instanceof ApiError)) throw error;
  if (error.status === 401) return show_sign_in();
  page_failed = error.status === 0 || error.status === 503;
  fill($('#error'), error.message);
}

async function report_errors(callback) {
  fill($('#error'), '');
  fill($('#notice'), '');
  await callback().catch(show_error);
}

async function open_page() {
  if (!connected) return;
  const url = read_url();
  const changed = $(`#${url.name}`).hidden;
  for (const page of $$('.page')) page.hidden = page.id !== url.name;
  for (const link of $$('[data-page]')) link.ariaCurrent = link.dataset.page.startsWith(url.name) ? 'page' : null;
  if (changed || url.name === 'record') $('#main').focus({ preventScroll: true });
  if (changed) scrollTo(0, 0);
  page_failed = false;
  await report_errors(() => pages[url.name].open(url));
}

async function navigate(url) {
  if (url !== location.hash) history.pushState(null, '', url);
  await open_page();
  poll();
}

function show_state(text, color, outage = '') {
  fill($('#state'), text);
  $('#state').className = `pill ${color}`;
  fill($('#outage'), outage);
}

function show_status(overview) {
  const { instance, store } = overview;
  const reasons = instance.not_ready.join('; ');
  const upstream_outage = describe_upstream_outage(overview);
  const outage = `This instance is not ready (${reasons}). ${upstream_outage}`.trim();
  if (!reasons && upstream_outage) show_state('Upstream failing', 'bad', upstream_outage);
  else if (!reasons) show_state(observing ? 'Observing only' : 'Ready', observing ? 'plain' : 'good');
  else if (store.up) show_state('Not ready', 'bad', outage);
  else show_state('Store unavailable', 'bad', `${outage} Any records on this page may be outdated.`);
  if (latest && latest.overview.instance.started_at !== instance.started_at) {
    fill($('#notice'), 'The instance has restarted, or another one has responded. Its figures start at '
      + `${format_clock(instance.started_at)}.`);
  }
  const attention = count_attention(overview);
  const is_known = observing || (store.up && attention !== undefined);
  const badge = is_known ? attention && format_count(attention) : '?';
  fill($('#badge'), badge || '');
  $('#badge').hidden = !badge;
  document.title = `${badge ? `(${badge}) ` : ''}${pages[read_url().name].title} · Oncegate`;
}

async function refresh_page({ instance, store }) {
  const counts = JSON.stringify([instance.started_at, store.up, store.records?.unknown, store.records?.undelivered]);
  const stale = counts !== listed.counts || Date.now() - listed.at > list_max_age_ms;
  if (stale) listed = { counts, at: Date.now() };
  if (!connected || (page_failed && store.up)) {
    set_connected(true);
    await open_page();
  } else if (store.up || ['requests', 'report'].includes(read_url().name)) {
    await pages[read_url().name].refresh(stale);
  } else {
    fill($('#attention'), make('p.empty', 'The records cannot be listed while the store is unavailable.'));
  }
}

/** Fetches and shows the overview, and schedules the next poll. A new call supersedes the one in progress. */
async function poll() {
  clearTimeout(poll_timer);
  const number = ++poll_number;
  const { name, window } = read_url();
  const overview = await call_api(`/v1/overview?window=${window}`).catch((error) => error);
  if (number !== poll_number) return;
  if (overview.status === 401) return show_sign_in();
  const failed = overview instanceof Error;
  document.body.classList.toggle('disconnected', failed);
  if (failed) {
    const age = latest ? ` The page shows the state at ${format_clock(latest.at)}.` : '';
    show_state('Disconnected', 'bad', `${overview.message}${age} The console keeps retrying.`);
  } else {
    // The operator can restart the instance with or without --observe while the page is open.
    if (observing !== (overview.store.type === 'none')) [observing, connected] = [!observing, false];
    // The next poll does not wait for the page, because a slow store or a long search would freeze all figures.
    if (!refreshing || !connected) {
      refreshing = true;
      refresh_page(overview).catch(show_error).finally(() => { refreshing = false; });
    }
    show_status(overview);
    show_route_names(overview);
    show_attention_link(count_attention(overview));
    if (name === 'overview' && !observing) show_overview(overview, window);
    latest = { overview, at: Date.now() };
  }
  if (number === poll_number) poll_timer = setTimeout(poll, poll_ms);
}

function set_connected(value) {
  connected = value;
  $('#login').hidden = connected;
  $('#top nav').hidden = !connected;
  for (const link of $$('[data-page]')) link.hidden = observing && !['requests', 'report'].includes(link.dataset.page);
  $('#search').hidden = !connected || observing;
  $('#sign-out').hidden = !connected || !has_token();
}

function show_sign_in() {
  clearTimeout(poll_timer);
  poll_number += 1;
  fill($('#login .error'), has_token() ? 'The token is invalid.' : '');
  forget_token();
  set_connected(false);
  for (const page of $$('.page')) page.hidden = true;
  for (const dialog of $$('dialog')) dialog.close();
  show_state('Not signed in', 'plain');
  $('#login input').focus();
}

$('#login').addEventListener('submit', (event) => {
  event.preventDefault();
  set_token(new FormData(event.target).get('token').trim());
  event.target.reset();
  poll();
});
$('#sign-out').addEventListener('click', () => {
  forget_token();
  location.reload();  // Reloading also removes the displayed records from memory.
});
$('#skip').addEventListener('click', (event) => {
  event.preventDefault();  // The fragment of the URL selects the page.
  $('#main').focus();
});
addEventListener('hashchange', () => {
  for (const dialog of $$('dialog')) dialog.close();
  open_page();
  poll();
});
for (const set_up of [set_up_search, set_up_requests, set_up_records, set_up_record]) {
  set_up({ navigate, report_errors });
}
poll();
