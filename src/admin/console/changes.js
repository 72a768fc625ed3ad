// The dialogs that change records. A change applies only if the record is still as the operator saw it.
import { change_record, list_records } from './api.js';
import {
  $, $$, fill, format_count, is_incomplete, make, mark_truncated, max_path_bytes, plural, words,
} from './dom.js';
import {
  describe_partial_matches, describe_progress, describe_unreadable, make_identifiers, make_record_table, request_line,
} from './record_table.js';

const bulk_max = 2000;
const actions = {
  release: { verb: 'Release', noun: 'key', done: 'released' },
  resolve: {
    verb: 'Resolve', noun: 'record', done: 'resolved',
    warning: 'This becomes the recorded response. It cannot be edited afterwards.',
  },
  redeliver: {
    verb: 'Redeliver', noun: 'request', done: 'queued for delivery',
    warning: 'A redelivery sends the stored request to the upstream again.',
  },
};
/** One sentence for each value of a record's `release_effects`, in the order in which they are shown. */
const release_warnings = {
  discards_request: 'A stored request is discarded and cannot be redelivered.',
  has_executed: 'The upstream has already executed a selected request, so a retry executes it a second time.',
  may_have_executed: 'A request may have executed even if it failed, and a retry then executes it a second time. Only '
    + 'the data of your service can show that a request did not execute. A missing log entry does not show it.',
  has_receipt: 'With receipts, a retry is executed only if the service has no receipt, or if the retry has other '
    + 'credentials or content.',
};

const duplicate_warning = 'The upstream may already have executed a selected request whose route allows duplicates, so '
  + 'it is sent in any case.';

const truncation_warning = 'A value that ends with … is incomplete. If you searched for it, only the beginning was '
  + 'compared, so this record can belong to another request.';

/** The boxes of a redelivery: whether a record needs each of them, and why a redelivery without it is refused. */
const consents = {
  maybe_executed: {
    is_needed: ({ delivery }) => delivery.needs_consent,
    refusal: 'The upstream may already have executed this request. If the data of your service shows that it did not',
  },
  out_of_order: {
    is_needed: ({ delivery }) => delivery.order?.passed,
    refusal: 'A newer event for the same entity was sent. If the receiver still needs this one',
  },
};

const consent_label = (dialog, name) => $(`[name=${name}]`, dialog).closest('label');

/** Returns the message for a failed change. The API's own message for a missing consent names no part of the dialog. */
function describe_failure(dialog, { consent, message }) {
  if (!Object.hasOwn(consents, consent)) return message;
  const label = consent_label(dialog, consent);
  label.hidden = false;  // The record may not have needed the box when it was read.
  return `${consents[consent].refusal}, redeliver it with the box “${label.textContent.trim()}” selected.`;
}

const has_truncated_value = ({ request, labels }) => Boolean(request)
  && (mark_truncated(request.path, max_path_bytes) !== request.path
    || [request.request_id, ...Object.values(labels)].some(is_incomplete));

function warnings_for(action, records) {
  const allows_duplicate = ({ delivery }) => delivery.maybe_executed && !delivery.needs_consent;
  if (action === 'redeliver' && records.some(allows_duplicate)) return [actions[action].warning, duplicate_warning];
  if (action !== 'release') return [actions[action].warning];
  const effects = records.flatMap((record) => record.release_effects);
  return Object.entries(release_warnings).filter(([effect]) => effects.includes(effect)).map(([, text]) => text);
}

function show_warning(dialog, action, records, first_warning) {
  fill($('.warning', dialog), [first_warning, ...warnings_for(action, records)].filter(Boolean).join(' '));
  for (const [name, { is_needed }] of Object.entries(consents)) {
    consent_label(dialog, name).hidden = action !== 'redeliver' || !records.some(is_needed);
  }
}

/**
 * Resets and opens a dialog, and returns when it has closed. While `is_busy` returns true, the dialog opens again,
 * because the operator must see the result of a change. A browser does not let a page refuse every attempt to close it.
 */
async function open_dialog(dialog, is_busy) {
  $('form', dialog).reset();
  fill($('.error', dialog), '');
  $('[data-close]', dialog).onclick = () => dialog.close();
  do {
    dialog.showModal();
    await new Promise((resolve) => dialog.addEventListener('close', resolve, { once: true }));
  } while (is_busy());
}

/** Returns the members of the API request for the values in a dialog's form. */
function read_members(action, record, values) {
  const members = { reason: values.reason };
  if (action === 'release') members.state = record.state;
  for (const name of Object.keys(consents)) {
    if (action === 'redeliver' && values[name]) members[name] = true;
  }
  if (action === 'resolve') {
    const headers = values.type ? [['Content-Type', values.type]] : [];
    for (const line of values.headers.split('\n').filter((text) => text.trim())) {
      const [, name, value] = /^([^:\s]+):(.*)$/.exec(line.trim()) ?? [];
      if (!name) throw new Error('Each header must have the form Name: value.');
      if (values.type && name.toLowerCase() === 'content-type') throw new Error('Content-Type is set twice.');
      headers.push([name, value]);
    }
    if (values.body && !headers.some(([name, value]) => name.toLowerCase() === 'content-type' && value.trim())) {
      throw new Error('A response with a body needs a Content-Type, so that the client can parse it.');
    }
    Object.assign(members, { status: Number(values.status), headers, body_text: values.body });
  }
  return members;
}

/** Asks the operator to confirm a change and applies it. Returns a message, or null if nothing was changed. */
export async function confirm_change(action, record) {
  const dialog = $('#change');
  const { verb, noun, done } = actions[action];
  const submit = $('[type=submit]', dialog);
  fill($('h2', dialog), `${verb} ${noun}`);
  fill(submit, `${verb} ${noun}`);
  submit.className = action === 'release' ? 'danger' : 'primary';
  fill($('.subject', dialog), [make('code', request_line(record)), ' ', make_identifiers(record)]);
  show_warning(dialog, action, [record], has_truncated_value(record) && truncation_warning);
  $('fieldset', dialog).hidden = $('fieldset', dialog).disabled = action !== 'resolve';
  let message = null;
  let is_busy = false;
  const set_busy = (value) => {
    is_busy = value;
    for (const button of $$('button', dialog)) button.disabled = is_busy;
    fill($('.result', dialog), is_busy && 'Applying the change. It can no longer be cancelled.');
    $('progress', dialog).hidden = !is_busy;
  };
  $('form', dialog).onsubmit = async (event) => {
    event.preventDefault();
    if (is_busy) return;
    const values = Object.fromEntries(new FormData(event.target));
    fill($('.error', dialog), '');
    set_busy(true);
    try {
      await change_record(record, action, read_members(action, record, values));
      message = `The ${noun} was ${done}: ${request_line(record)}`;
      dialog.close();
    } catch (error) {
      fill($('.error', dialog), describe_failure(dialog, error));
    }
    set_busy(false);
    if (dialog.open && !document.activeElement.matches('input, textarea')) submit.focus();
  };
  const closed = open_dialog(dialog, () => is_busy);
  $(action === 'resolve' ? '[name=body]' : '[name=reason]', dialog).focus();
  await closed;
  return message;
}

/** Returns whether a bulk change includes a record. A release needs the state as its filter, unless it is unknown. */
function is_eligible(action, record, filter) {
  if (action === 'redeliver') return Boolean(record.delivery);
  if (record.state === 'in_flight' && !record.delivery) return false;
  return record.state === 'unknown' || filter.get('state') === record.state;
}

/** Sorts the events of each entity from the oldest to the newest, so that a redelivered event passes none of them. */
function sort_by_position(records) {
  const position = ({ delivery }) => delivery.order?.position ?? '';
  records.sort((a, b) => Number(position(a) > position(b)) - Number(position(a) < position(b)));
}

/** Returns whether a condition of a filter has only the stored beginning of a value, as the link of a long label does. */
const has_incomplete_value = ([name, value]) => ['label', 'search', 'request_id'].includes(name)
  && is_incomplete(name === 'label' ? value.slice(value.indexOf('=') + 1) : value);

/** Shows the parts of the bulk dialog that belong to a stage: 'listing', 'preview', 'running' or 'finished'. */
function show_stage(dialog, stage) {
  $('.warning', dialog).hidden = $('fieldset', dialog).hidden = $('[type=submit]', dialog).hidden = stage !== 'preview';
  $('progress', dialog).hidden = stage !== 'listing' && stage !== 'running';
  $('[data-stop]', dialog).hidden = stage !== 'running';
  $('[data-close]', dialog).hidden = stage === 'running';
  $({ preview: '[name=reason]', running: '[data-stop]' }[stage] ?? '[data-close]', dialog).focus();
}

/** Lists and shows the records of a bulk change. Returns an empty list if `run.stopped` is set in the meantime. */
async function show_preview(dialog, action, filter, run) {
  const keep_going = (result) => {
    if (run.stopped) return false;
    const count = plural(result.records.length, 'record');
    fill($('.result', dialog), [`Searching: ${count} so far.`, describe_progress(result)]);
    return true;
  };
  const result = await list_records(filter, { limit: bulk_max, keep_going });
  const { records, next } = result;
  if (run.stopped) return [];
  const selected = records.filter((record) => is_eligible(action, record, filter));
  if (action === 'redeliver') sort_by_position(selected);
  if (action === 'redeliver' && next && selected.some(({ delivery }) => delivery.order)) {
    fill($('.result', dialog), `More than ${format_count(bulk_max)} records match, so these events could pass older ones `
      + 'that are not listed. Use "oncegate keys redeliver", which has no such limit.');
    return [];
  }
  const rule = action === 'redeliver' ? 'Only a stored request can be redelivered.'
    : 'A running request is never released. To release a finished, queued or undelivered request, select its state in '
      + 'the State filter. A recorded error has the state Completed.';
  fill($('.result', dialog), [
    `Selected ${plural(selected.length, 'record')}. Nothing has been changed yet.`,
    selected.length < records.length && ` Left out ${plural(records.length - selected.length, 'record')}. ${rule}`,
    next && ` The preview ends after ${format_count(bulk_max)} matches. Repeat the operation for the rest.`,
    describe_unreadable(result),
    filter.has('search') && ' Here, the search text selects no record by its path or by the beginning of a long '
      + 'value. To select records by their path, use the Path filter instead.',
  ]);
  if (selected.length === 0) return selected;
  const Result = ({ delivery }) => make('td.outcome', [
    'pending', delivery?.maybe_executed && '; may have executed', delivery?.order?.passed && '; passed by a newer event']);
  fill($('.scroll', dialog), make_record_table(selected, ['Request', 'Labels', 'State', 'Created'], { Result }));
  show_warning(dialog, action, selected, describe_partial_matches(selected));
  const count = String(selected.length);
  fill($('.prompt', dialog), `Type ${count} to confirm`);
  const submit = $('[type=submit]', dialog);
  fill(submit, `${actions[action].verb} ${plural(selected.length, actions[action].noun)}`);
  submit.disabled = true;
  $('[name=count]', dialog).oninput = (event) => { submit.disabled = event.target.value.trim() !== count; };
  return selected;
}

/** Changes the records one by one. A rejected change is skipped, and any other error ends the run. */
async function apply_all(dialog, action, records, values, run) {
  const { done } = actions[action];
  const cells = $$('td.outcome', dialog);
  const progress = Object.assign($('progress', dialog), { max: records.length, value: 0 });
  const counts = { [done]: 0, skipped: 0, failed: 0 };
  for (const [index, record] of records.entries()) {
    if (run.stopped) break;
    try {
      await change_record(record, action, read_members(action, record, values));
      counts[done] += 1;
      fill(cells[index], make('span.good', done));
    } catch (error) {
      const result = [404, 409, 412].includes(error.status) ? 'skipped' : 'failed';
      counts[result] += 1;
      run.stopped ||= result === 'failed';
      const title = make(result === 'failed' ? 'span.bad' : 'span.warn', `${result}: `);
      fill(cells[index], [title, describe_failure(dialog, error)]);
    }
    progress.value = index + 1;
    fill($('.result', dialog), `${format_count(index + 1)} of ${format_count(records.length)}`);
  }
  for (const cell of cells.slice(progress.value)) fill(cell, 'not attempted');
  counts['not attempted'] = records.length - progress.value;
  const parts = Object.entries(counts).filter(([name, count]) => count > 0 || name === done);
  fill($('.result', dialog), `Finished: ${parts.map(([name, count]) => `${format_count(count)} ${name}`).join(', ')}.`);
}

/** Previews a change of the records in a list, and applies it on confirmation. Returns when the change has ended. */
export async function start_bulk_change(action, list_filter) {
  // `q` also matches path segments, so a text such as "payments" could select every record. `search` does not.
  const filter = new URLSearchParams([...list_filter].map(([name, value]) => [name === 'q' ? 'search' : name, value]));
  const dialog = $('#bulk');
  const run = { stopped: false, finished: null };
  const conditions = [...filter].map(([name, value]) =>
    make('span.label', [make('span', `${words(name)}: `), value, has_incomplete_value([name, value]) && '…']));
  fill($('h2', dialog), `${actions[action].verb} matching records`);
  fill($('.subject', dialog), conditions.length > 0 ? conditions : 'No filter is set, so all records match.');
  for (const part of $$('.scroll, .result', dialog)) fill(part, '');
  $('progress', dialog).removeAttribute('value');
  const stop = () => { run.stopped = true; };
  $('[data-stop]', dialog).onclick = stop;
  // While changes are being applied, an attempt to close the dialog stops the run but leaves the results visible.
  dialog.onclose = stop;
  const closed = open_dialog(dialog, () => !$('[data-stop]', dialog).hidden);
  show_stage(dialog, 'listing');
  let records = [];
  try {
    records = await show_preview(dialog, action, filter, run);
  } catch (error) {
    if (run.stopped) return;
    fill($('.result', dialog), 'The search failed. Nothing has been changed.');
    fill($('.error', dialog), error.message);
  }
  if (run.stopped) return;
  show_stage(dialog, records.length > 0 ? 'preview' : 'finished');
  $('form', dialog).onsubmit = (event) => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    show_stage(dialog, 'running');
    run.finished ??= apply_all(dialog, action, records, values, run).then(() => show_stage(dialog, 'finished'));
  };
  await closed;
  await run.finished;
}
