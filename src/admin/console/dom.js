// Builds and updates elements. Clients choose many of the displayed values, so strings are only ever inserted as text.
export const $ = (selector, root = document) => root.querySelector(selector);
export const $$ = (selector, root = document) => [...root.querySelectorAll(selector)];

/** Persian text and emoji need zero-width joiners. Between ASCII characters, a joiner can only hide a difference. */
const is_needed_joiner = (text, index) =>
  /[\u200c\u200d]/.test(text[index]) && /[^\0-\x7f\u200c\u200d]/.test(text.charAt(index - 1) + text.charAt(index + 1));

/** Escapes control and format characters, such as the bidirectional overrides that can disguise a value. */
const printable = (text) => text.replace(/(?![\t\n])[\p{Cc}\p{Cf}]/gu, (character, index) =>
  (is_needed_joiner(text, index) ? character : `\\u{${character.codePointAt(0).toString(16)}}`));

const to_nodes = (content) => [content].flat(Infinity).filter((item) => item || item === 0)
  .map((item) => (item instanceof Node ? item : document.createTextNode(printable(String(item)))));

/** Creates an element from a name such as 'td.number'. `content` may nest arrays, and its empty items are skipped. */
export function make(selector, content, properties = {}) {
  const [name, ...classes] = selector.split('.');
  const element = Object.assign(document.createElement(name), properties);
  if (classes.length > 0) element.classList.add(...classes);
  element.append(...to_nodes(content));
  return element;
}

/**
 * Returns the values that identify a link, starting with the most exact one. Rows can share a link, such as a label, so
 * the first value includes the first link of its row. A link whose URL changes can add further values as `identities`.
 */
const link_identities = (link) =>
  [`${link.href} ${link.closest('tr')?.querySelector('a')?.href}`, ...link.identities ?? []];

/** Sets an element's content. To preserve the text selection and the focus, it replaces only what has changed. */
export function fill(element, content) {
  const nodes = to_nodes(content);
  const previous = [...element.childNodes];
  const focused = element.contains(document.activeElement) && document.activeElement.href
    && link_identities(document.activeElement);
  nodes.forEach((node, index) => {
    if (!previous[index]) element.append(node);
    else if (!previous[index].isEqualNode(node)) previous[index].replaceWith(node);
  });
  for (const node of previous.slice(nodes.length)) node.remove();
  if (focused && !element.contains(document.activeElement)) {
    const links = $$('a', element);
    focused.map((identity) => links.find((link) => link_identities(link).includes(identity)))
      .find(Boolean)?.focus({ preventScroll: true });
  }
}

let last_focused = null;
addEventListener('focusin', (event) => { last_focused = event.target; });

/** Moves the focus to `element` if an update has removed, hidden or disabled the element that had it. */
export function recover_focus(element) {
  if (!last_focused || (last_focused.getClientRects().length > 0 && !last_focused.disabled)) return;
  element.focus({ preventScroll: true });
}

/** Creates a table. `columns` maps each heading to a function that returns the `td` element for a row. */
export function make_table(columns, rows) {
  const body = rows.map((row) => make('tr', Object.values(columns).map((cell) => cell(row))));
  const headings = Object.keys(columns).map((heading, index) =>
    make('th', heading, { scope: 'col', className: body[0]?.cells[index].className ?? '' }));
  return make('table', [make('thead', make('tr', headings)), make('tbody', body)]);
}

export const format_count = (count) => count.toLocaleString('en-US');
export const plural = (count, noun) => `${format_count(count)} ${noun}${count === 1 ? '' : 's'}`;
export const words = (name) => name.replaceAll('_', ' ');

/** The sizes in bytes at which the proxy truncates a path and any other value. See core/record/summary.hpp. */
export const max_path_bytes = 256;
const max_value_bytes = 128;

const byte_length = (text) => new TextEncoder().encode(text).length;

/** Returns whether `text` has the length of a stored value that may have been truncated. */
export const is_incomplete = (text) => mark_truncated(text) !== text && byte_length(text) <= max_value_bytes;

/** Appends an ellipsis to a value that is so long that its next character may have exceeded `limit`. */
export const mark_truncated = (text, limit = max_value_bytes) =>
  (text && byte_length(text) + 4 > limit ? `${text}…` : text);

export function format_ms(ms) {
  if (ms === undefined) return '–';
  return ms >= 1000 ? `${Number((ms / 1000).toPrecision(2))} s` : `${Number(ms.toPrecision(2))} ms`;
}

export const format_clock = (time) => new Date(time).toLocaleTimeString('en-GB', { timeStyle: 'long' });

/** Creates an element that shows an RFC 3339 time in the browser's time zone, with the original as its tooltip. */
export function make_time(time) {
  const date = new Date(time).toLocaleDateString('en-US', { month: 'short', day: 'numeric' });
  return make('time', `${date}, ${format_clock(time)}`, { dateTime: time, title: time });
}
