// The search box, and the policy page with its lookup by idempotency key.
import { call_api } from './api.js';
import { $, $$, fill, make } from './dom.js';
import { record_url, records_url } from './record_table.js';

/** Returns a page with at most one record that has `search` as its key or as a label value. */
const search_once = (search) => call_api(`/v1/records?${new URLSearchParams({ search, limit: 1 })}`);

/** Returns the URL of the page that shows what `text` identifies. */
async function find(text) {
  // A Base64 key can end with equals signs.
  if (/^[a-z][a-z0-9_]*=[^=]/.test(text)) {
    const { records } = await search_once(text);
    return records_url(records.length > 0 ? { search: text } : { label: text });
  }
  // This matches the JSON member, the end of `detail` and the Idempotency-Reference header, even if they are escaped.
  const quoted = /reference\W+([0-9a-f]{32})\b/i.exec(text)?.[1];
  const id = quoted ?? /^\W*((?:[0-9a-f]{32}){1,2})\W*$/i.exec(text)?.[1];
  if (id) {
    try {
      return record_url(await call_api(`/v1/records/${id.toLowerCase()}`));
    } catch (error) {
      // A key, a label or a trace ID can look like a reference.
      if (quoted || error.status !== 404) throw error;
      if (text !== id && (await search_once(text)).records.length > 0) return records_url({ search: text });
      const { records, next } = await search_once(id);
      if (records.length === 0 && !next) throw error;
      return records_url({ search: id });
    }
  }
  return records_url({ search: text });
}

export async function open_policies() {
  const { routes } = await call_api('/v1/policies');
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
    input.select();  // If nothing is found, the next paste replaces the text.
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
    report_errors(async () => navigate(record_url(await call_api('/v1/records/lookup', { route, scope, key }))));
  });
}
