// The list of records. Its filter is the query of the page's URL, which has the parameters of GET /v1/records.
import { list_records } from './api.js';
import { start_bulk_change } from './changes.js';
import { $, $$, fill, make, plural } from './dom.js';
import { make_record_table, records_url } from './record_table.js';

const page_size = 50;
const search_time_ms = 5000;
const field_names = ['state', 'route', 'since', 'until', 'reason', 'request_id', 'search'];
const form = $('#filter');

/** The displayed list. It is replaced when the filter changes, so that late responses can be ignored. */
let list = null;

/** Shows the URL's filter in the form. Returns the part of it that the form can show, so no condition is invisible. */
function show_filter(query) {
  const state = query.getAll('state').join(',');
  if (![...form.state.options].some((option) => option.value === state)) form.state.add(new Option(state, state));
  for (const name of field_names) form[name].value = name === 'state' ? state : query.get(name) ?? '';
  $('#label-filters').replaceChildren(...[...query.getAll('label'), ''].map((value) => make('label',
    ['Label ', make('input', '', { name: 'label', value, placeholder: 'name=value', autocomplete: 'off' })])));
  return read_filter();
}

const read_filter = () => new URLSearchParams([...new FormData(form)].filter(([, value]) => value));

const is_filtered = ({ filter }) => String(filter) !== '';

async function load(current, cursor) {
  const deadline = Date.now() + search_time_ms;
  const keep_going = () => current === list && Date.now() < deadline;
  const { records, next } = await list_records(current.filter, { limit: page_size, cursor, keep_going });
  if (current !== list) return;
  Object.assign(list, { records: cursor ? [...list.records, ...records] : records, next, extended: Boolean(cursor) });
  const none = is_filtered(current) ? 'No matching records.' : 'The store has no records.';
  const empty = next ? 'No matching records so far.' : none;
  const hint = current.filter.has('search') && ' If a key depends on its caller, use the lookup on the Policies page.';
  fill($('#results'), list.records.length > 0 ? make_record_table(list.records) : make('p.empty', [empty, hint]));
  fill($('#result-count'), `${plural(list.records.length, 'record')}${next ? '; more may match' : ''}`);
  $('#more').hidden = !next;
  for (const button of $$('#records [data-action]')) button.disabled = list.records.length === 0 && !next;
}

export async function open_records({ query }) {
  list = { filter: show_filter(query), records: [] };
  fill($('#results'), '');
  fill($('#result-count'), '');
  $('#more').hidden = true;
  for (const button of $$('#records [data-action]')) button.disabled = true;
  await load(list);
}

/**
 * Reloads a stale list, unless that would discard the further pages that the operator has loaded. An empty store is
 * read after every poll, so that the first record appears at once.
 */
export async function refresh_records(stale) {
  const is_empty_store = !is_filtered(list) && list.records.length === 0;
  if ((stale || is_empty_store) && !list.extended) await load(list);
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
  $('#more').addEventListener('click', async () => {
    if (list.loading) return;
    const current = Object.assign(list, { loading: true });
    await report_errors(() => load(current, current.next));
    current.loading = false;
  });
  for (const button of $$('#records [data-action]')) {
    button.addEventListener('click', () => report_errors(async () => {
      // The change must respect a condition that the operator has entered but not yet applied.
      if (String(read_filter()) !== String(list.filter)) await navigate(records_url(read_filter()));
      await start_bulk_change(button.dataset.action, list.filter);
      await load(list);
    }));
  }
}
