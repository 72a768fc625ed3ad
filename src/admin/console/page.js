// The entry point of the web console. It selects the page for the URL, polls the admin API and handles signing in.
import { read_time, show_age } from './age.js';
import { ApiError, call_api, forget_token, has_token, set_token } from './api.js';
import { $, $$, fill, format_clock, format_count, make, recover_focus } from './dom.js';
import {
  count_attention, describe_upstream_outage, set_up_overview, show_attention, show_overview,
} from './overview.js';
import { close_response, open_record, refresh_record, set_up_record } from './record.js';
import {
  is_list_updating, open_records, refresh_records, set_up_records, show_attention_link, show_route_names,
} from './records.js';
import { show_report } from './report.js';
import { is_paused, open_requests, refresh_requests, set_up_requests } from './requests.js';
import { set_up_search, show_policies } from './search.js';

const poll_ms = 2000;
/** A list is reloaded when the store's counts change, and at least this often. */
const list_max_age_ms = 30000;

/**
 * `open` loads a page for a URL. `refresh` is called after each poll; `stale` says whether lists may be outdated. Both
 * report the time of their data to age.js. A page that can stop refreshing has the function `is_updating`.
 */
const pages = {
  overview: { title: 'Overview', open: open_overview, refresh: (stale) => stale && show_attention() },
  requests: { title: 'Requests', open: open_requests, refresh: refresh_requests, is_updating: () => !is_paused() },
  report: { title: 'Repeats', open: show_report, refresh: show_report },
  records: { title: 'Records', open: open_records, refresh: refresh_records, is_updating: is_list_updating },
  record: { title: 'Record', open: open_record, refresh: refresh_record },
  policies: { title: 'Policies', open: show_policies, refresh: (stale) => stale && show_policies() },
};

let connected = false;  // Whether the admin API has accepted the token, if it needs one.
let observing = false;  // Whether the instance has no store, so that only the report and the requests apply.
let page_failed = false;  // Whether the page must be loaded again after an outage.
let has_load_error = false;  // Whether the displayed error is from loading the page, so that new data outdates it.
let refreshing = false;  // Whether refresh_page() is running.
let latest = null;  // The last overview, its window and the time at which it arrived.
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
  if (error.status === 401) return show_sign_in(error);
  page_failed = error.status === 0 || error.status === 503;
  fill($('#error'), error.message);
}

function show_load_error(error) {
  has_load_error = true;
  show_error(error);
}

/** Updates what depends on the content of the page: its age, and the focus if its element is gone. */
function finish_update() {
  const { name } = read_url();
  const is_reachable = !document.body.classList.contains('disconnected');
  show_age(connected && name, connected && is_reachable && (pages[name].is_updating?.() ?? true));
  if (connected) recover_focus($(name === 'records' ? '#results' : '#main'));
}

async function report_errors(callback, on_error = show_error) {
  has_load_error = false;
  fill($('#error'), '');
  fill($('#notice'), '');
  const done = callback().catch(on_error);
  finish_update();
  await done;
  finish_update();
}

/** Shows the last poll at once, because the next one can fail. */
async function open_overview() {
  if (latest) show_overview(latest.overview, latest.window, latest.at);
  await show_attention();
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
  await report_errors(() => pages[url.name].open(url), show_load_error);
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
    const { name } = read_url();
    const previous = read_time(name);
    await pages[name].refresh(stale);
    if (has_load_error && name === read_url().name && read_time(name) !== previous) fill($('#error'), '');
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
  if (overview.status === 401 || (overview.status === 403 && has_token())) return show_sign_in(overview);
  const failed = overview instanceof Error;
  document.body.classList.toggle('disconnected', failed);
  if (failed) {
    show_state('Disconnected', 'bad', `${overview.message} The console keeps retrying.`);
  } else {
    // Behind a load balancer, an instance of the previous release can respond. It has no roles.
    show_operator(overview.operator ?? { role: 'write' });
    // The operator can restart the instance with or without --observe while the page is open.
    if (observing !== (overview.store.type === 'none')) [observing, connected] = [!observing, false];
    // The next poll does not wait for the page, because a slow store or a long search would freeze all figures.
    if (!refreshing || !connected) {
      refreshing = true;
      const { hash } = location;
      refresh_page(overview).catch((error) => location.hash === hash && show_load_error(error)).finally(() => {
        refreshing = false;
        finish_update();
      });
    }
    show_status(overview);
    show_route_names(overview);
    show_attention_link(count_attention(overview));
    latest = { overview, window, at: Date.now() };
    if (name === 'overview' && !observing) show_overview(overview, window, latest.at);
  }
  finish_update();
  if (number === poll_number) poll_timer = setTimeout(poll, poll_ms);
}

/** Shows who is signed in. The style sheet shows the actions and the recorded response only for `write`. */
function show_operator({ token, role }) {
  fill($('#operator'), token && `${token} (${role})`);
  $('#operator').hidden = !token;
  document.body.classList.toggle('may-write', role === 'write');
  if (role === 'write') return;
  close_response();
  for (const dialog of $$('dialog')) dialog.close();
}

function set_connected(value) {
  connected = value;
  $('#login').hidden = connected;
  $('#top nav').hidden = !connected;
  for (const link of $$('[data-page]')) link.hidden = observing && !['requests', 'report'].includes(link.dataset.page);
  $('#search').hidden = !connected || observing;
  $('#sign-out').hidden = !connected || !has_token();
}

function show_sign_in(error) {
  clearTimeout(poll_timer);
  poll_number += 1;
  fill($('#login .error'), has_token() && (error.status === 401 ? 'The token is invalid.' : error.message));
  forget_token();
  show_operator({});
  set_connected(false);
  for (const page of $$('.page')) page.hidden = true;
  show_state('Not signed in', 'plain');
  finish_update();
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
$('#age button').addEventListener('click', () => navigate(location.hash));
$('#skip').addEventListener('click', (event) => {
  event.preventDefault();  // The fragment of the URL selects the page.
  $('#main').focus();
});
addEventListener('hashchange', () => {
  for (const dialog of $$('dialog')) dialog.close();
  open_page();
  poll();
});
for (const set_up of [set_up_search, set_up_overview, set_up_requests, set_up_records, set_up_record]) {
  set_up({ navigate, report_errors });
}
poll();
