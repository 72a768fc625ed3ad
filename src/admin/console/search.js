// The search box, and the policy page with its lookup by idempotency key.
import { set_read_time } from './age.js';
import { call_api } from './api.js';
import { $, $$, fill, make } from './dom.js';
import { record_url, records_url } from './record_table.js';

/** Returns the URL of the page that shows what `text` identifies. */
async function find(text) {
  // This matches the JSON member, the end of `detail` and the Idempotency-Reference header, even if they are escaped.
  const quoted = /reference\W+([0-9a-f]{32})\b/i.exec(text)?.[1];
  const id = quoted ?? /^\W*((?:[0-9a-f]{32}){1,2})\W*$/i.exec(text)?.[1];
  try {
    if (id) return record_url(await call_api(`/v1/records/${id.toLowerCase()}?response=false`));
  } catch (error) {
    // A key, a label or a trace ID can look like a reference.
    if (error.status !== 404) throw error;
  }
  // An ID that was copied from a JSON log often includes its quotes and a comma.
  return records_url({ q: quoted ?? (id && text.includes('"') ? id : text) });
}

let displayed_policies = '';

/** Fills the Policies page. It is unchanged while the policies are, so that it keeps the operator's input. */
export async function show_policies() {
  const { routes } = await call_api('/v1/policies');
  set_read_time('policies', Date.now());
  const policies = JSON.stringify(routes);
  if (policies === displayed_policies) return;
  displayed_policies = policies;
  fill($('#policy-list'), routes.map((route) => make('details.panel',
    [make('summary', route.route), make('pre', JSON.stringify(route, null, 2), { tabIndex: 0 })])));
  const select = $('#lookup select');
  fill(select, routes.map(({ route }) => make('option', route, { value: route })));
  select.onchange = () => {
    const parts = routes.find((route) => route.route === select.value)?.scope.filter((part) => part !== 'route') ?? [];
    $('#scope').replaceChildren(...parts.map((part) => make('label', [`${part} `,
      make('input', '', { name: part.replace('?', ''), required: !part.endsWith('?'), autocomplete: 'off' })])));
  };
  select.onchange();
}

export function set_up_search({ navigate, report_errors }) {
  const input = $('#search input');
  $('#search').addEventListener('submit', (event) => {
    event.preventDefault();
    input.select();  // If the search fails, the next paste replaces the text.
    report_errors(async () => {
      const url = await find(input.value.trim());
      input.value = '';
      await navigate(url);
    });
  });
  addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target.closest('input, textarea, select')) return;
    event.preventDefault();
    input.select();
  });
  $('#lookup').addEventListener('submit', (event) => {
    event.preventDefault();
    const { route, key } = Object.fromEntries(new FormData(event.target));
    const inputs = $$('#scope input').filter(({ value }) => value);
    const scope = Object.fromEntries(inputs.map(({ name, value }) => [name, value]));
    const look_up = () => call_api('/v1/records/lookup?response=false', { route, scope, key });
    report_errors(async () => navigate(record_url(await look_up())));
  });
}
