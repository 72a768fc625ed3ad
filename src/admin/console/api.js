// The client of the admin API.
const token_name = 'oncegate admin token';
const timeout_ms = 15000;

/** A failed call. `status` is 0 if no response arrived. `consent` names the flag that a redelivery lacks. */
export class ApiError extends Error {
  constructor(status, message, consent) {
    super(message);
    this.status = status;
    this.consent = consent;
  }
}

export const has_token = () => sessionStorage.getItem(token_name) !== null;
export const set_token = (token) => sessionStorage.setItem(token_name, token);
export const forget_token = () => sessionStorage.removeItem(token_name);

/** Sends a GET request, or a POST request if there is a `payload`. Returns the parsed response or throws ApiError. */
export async function call_api(path, payload) {
  const headers = { 'Oncegate-Admin': 'true' };
  if (has_token()) headers.Authorization = `Bearer ${sessionStorage.getItem(token_name)}`;
  if (payload) headers['Content-Type'] = 'application/json';
  const options = { method: payload ? 'POST' : 'GET', headers, body: payload && JSON.stringify(payload) };
  let response, text;
  try {
    response = await fetch(path, { ...options, signal: AbortSignal.timeout(timeout_ms) });
    text = await response.text();
  } catch {
    throw new ApiError(0, 'The admin API did not respond.');
  }
  // A gateway in front of the admin listener can send an error page of its own.
  const body = response.headers.get('Content-Type')?.includes('json') ? JSON.parse(text) : null;
  if (response.ok && body) return body;
  const message = body?.detail ?? `The admin API responded with status ${response.status}.`;
  throw new ApiError(response.status, message, body?.consent);
}

/**
 * Lists up to `limit` records that match `filter`, which has the parameters of GET /v1/records. Returns the last page,
 * with the `records` and the `unreadable` count of all pages. To extend an earlier result, pass it as `after`.
 * A page can be empty in a large store, so this function reads further pages for as long as `keep_going`, which
 * receives the result so far, returns true.
 */
export async function list_records(filter, { limit, after = null, keep_going = () => false }) {
  let result = after ?? { records: [], unreadable: 0 };
  const records = new Map(result.records.map((record) => [record.id, record]));
  const wanted = records.size + limit;
  do {
    const query = new URLSearchParams(filter);
    query.set('limit', Math.min(wanted - records.size, 200));
    if (result.next) query.set('cursor', result.next);
    const page = await call_api(`/v1/records?${query}`);
    for (const record of page.records) records.set(record.id, record);
    result = { ...page, records: [...records.values()], unreadable: result.unreadable + (page.unreadable ?? 0) };
  } while (result.next && records.size < wanted && keep_going(result));
  return result;
}

/** Releases, resolves or redelivers a record, unless it has changed since `record` was read. */
export async function change_record(record, action, members) {
  const { state, attempt, created_at } = record;
  const payload = { ...members, actor: 'console', if: { state, attempt, created_at } };
  try {
    return await call_api(`/v1/records/${record.id}/${action}`, payload);
  } catch (error) {
    // A gateway sends 502 or 504 if it has lost the response.
    const has_no_result = [0, 502, 504].includes(error.status);
    if (has_no_result) error.message += ' The change may have been applied, so check the record.';
    throw error;
  }
}
