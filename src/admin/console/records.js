// The list of records. Its filter is the query of the page's URL, which has the parameters of GET /v1/records.
import { set_read_time } from './age.js';
import { list_records } from './api.js';
import { start_bulk_change } from './changes.js';
import { $, $$, fill, make, plural } from './dom.js';
import {
  describe_partial_matches, describe_progress, describe_unreadable, make_record_table, records_url,
} from './record_table.js';

const page_size = 50;
const search_time_ms = 5000;
/** A search without a result is repeated after this many times its duration, which limits the load on the store. */
const search_pause_factor = 4;
const field_names = ['q', 'state', 'status', 'path', 'route', 'since', 'until', 'reason', 'request_id'];
const form = $('#filter');

/**
 * The displayed list: its `filter`, the `result` of list_records(), and its `phase`, which is 'searching', 'idle' or
 * 'failed'. Each load replaces this object, so that the responses to an earlier load can be ignored.
 */
let list = null;

/** Shows the URL's filter in the form. Returns the part of it that the form can show, so no condition is invisible. */
function show_filter(query) {
  const state = query.getAll('state').join(',');
  if (![...form.state.options].some((option) => option.value === state)) form.state.add(new Option(state, state));
  for (const name of field_names) form[name].value = name === 'state' ? state : query.get(name) ?? '';
  form.q.value ||= query.get('search') ?? '';
  form.request_id.parentElement.hidden = !form.request_id.value;  // Only a link sets this filter.
  // The existing inputs are kept, because one of them can have the focus.
  const labels = [...query.getAll('label'), ''];
  fill($('#label-filters'), labels.map(() =>
    make('label', ['Label ', make('input', '', { name: 'label', placeholder: 'name=value', autocomplete: 'off' })])));
  $$('#label-filters input').forEach((input, index) => { input.value = labels[index]; });
  return read_filter();
}

const read_filter = () => new URLSearchParams(
  [...new FormData(form)].map(([name, value]) => [name, value.trim() || value]).filter(([, value]) => value));

const is_filtered = ({ filter }) => String(filter) !== '';

/** Explains a finished search that found nothing. */
function make_empty_result({ filter, result }) {
  if (!is_filtered({ filter })) return make('p.empty', 'The store has no records.');
  return make('div.empty.stack', [
    make('b', 'No matching record was found.'),
    result.unknown_route && make('p', `This instance has no route ${filter.get('route')} with an idempotency policy.`),
    make('p', 'Expired and released records are gone, so only the data of your service can show that a request did '
      + 'not execute.'),
    filter.has('q') && make('p', ['The search compares whole values, and the request ID of a retry is not stored. '
      + 'An expired key, or one that version 1.4.0 or earlier has recorded, may not be found here: ',
      make('a', 'look it up with its route and scope', { href: '#/policies' }), '.']),
  ]);
}

function show_list() {
  const { result, phase } = list;
  const { records, next } = result;
  const finished = phase === 'idle' && !next;
  const status = {
    searching: ' Searching…',
    failed: ' The search failed, so this result is incomplete.',
    idle: next && ' The search is not finished.',
  }[phase];
  fill($('#partial-matches'), describe_partial_matches(records));
  fill($('#results'), records.length > 0 ? make_record_table(records) : finished && make_empty_result(list));
  fill($('#result-count'), [
    records.length > 0 && `${plural(records.length, 'record')}${finished ? '' : ' so far'}.`,
    status, describe_progress(result), describe_unreadable(result),
  ]);
  $('#result-count').classList.toggle('warn', phase === 'failed' || is_interrupted(result) || result.unreadable > 0);
  fill($('#more'), phase === 'searching' ? 'Stop' : is_interrupted(result) ? 'Continue search' : 'Load more');
  $('#more').hidden = !next;
  for (const button of $$('#records [data-action]')) button.disabled = records.length === 0 && !next;
}

/** Returns whether a search has neither filled a page nor reached the oldest record. */
const is_interrupted = ({ records, next }) => Boolean(next) && records.length < page_size;

/**
 * Loads the first page, or the page that follows the result `after`. A search can read the whole store, so it has a
 * time limit unless the operator has asked to continue it. If `quiet` is set, only the final result is displayed.
 */
async function load({ after = null, quiet = false } = {}) {
  const current = { ...list, phase: quiet ? list.phase : 'searching', extended: Boolean(after) };
  list = current;
  const start = Date.now();
  const deadline = after ? Infinity : start + search_time_ms;
  const update = (members) => {
    Object.assign(current, members);
    if (current !== list) return;
    if (members.result && !after) set_read_time('records', start);  // A further page does not update the first.
    show_list();
  };
  const keep_going = (result) => {
    if (!quiet) update({ result });
    return current === list && !$('#records').hidden && Date.now() < deadline;
  };
  if (!quiet) show_list();
  try {
    const result = await list_records(current.filter, { limit: page_size, after, keep_going });
    update({ result, phase: 'idle', repeat_at: Date.now() + search_pause_factor * (Date.now() - start) });
  } catch (error) {
    update({ phase: 'failed' });
    if (current === list) throw error;
  }
}

export async function open_records({ query }) {
  list = { filter: show_filter(query), result: { records: [] } };
  set_read_time('records', undefined);
  await load();
}

/** Returns false if a reload would repeat a long search, or discard the further pages that the operator has loaded. */
export const is_list_updating = () =>
  list !== null && !list.extended && (list.phase === 'searching' || !is_interrupted(list.result));

/** Reloads a stale list. An empty one is read more often, so that its first record appears at once. */
export async function refresh_records(stale) {
  if (!is_list_updating() || list.phase === 'searching') return;
  if (stale || (list.result.records.length === 0 && Date.now() >= list.repeat_at)) await load({ quiet: true });
}

/** Links to the records that need attention, if there are any and the list has no filter. */
export function show_attention_link(count) {
  fill($('#waiting a'), count && `Show ${plural(count, 'key')} that ${count === 1 ? 'needs' : 'need'} attention`);
  $('#waiting').hidden = !count || !list || is_filtered(list);
}

export function show_route_names({ routes }) {
  fill($('#route-names'), routes.filter((route) => route.mode !== 'off').map((route) => make('option', route.name)));
}

export function set_up_records({ navigate, report_errors }) {
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    navigate(records_url(read_filter()));
  });
  form.state.addEventListener('change', () => form.requestSubmit());
  $('#more').addEventListener('click', () => {
    if (list.phase === 'searching') {
      list = { ...list, phase: 'idle' };
      show_list();
    } else {
      report_errors(() => load({ after: list.result }));
    }
  });
  for (const button of $$('#records [data-action]')) {
    button.addEventListener('click', () => report_errors(async () => {
      // The change must respect a condition that the operator has entered but not yet applied.
      if (String(read_filter()) !== String(list.filter)) await navigate(records_url(read_filter()));
      await start_bulk_change(button.dataset.action, list.filter);
      await load();
    }));
  }
}
