// Builds and updates elements. Clients choose many of the displayed values, so strings are only ever inserted as text.
export const $ = (selector, root = document) => root.querySelector(selector);
export const $$ = (selector, root = document) => [...root.querySelectorAll(selector)];

/** Escapes control and format characters, such as the bidirectional overrides that can disguise a value. */
const printable = (text) =>
  text.replace(/(?![\t\n])[\p{Cc}\p{Cf}]/gu, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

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

/** Sets an element's content. To preserve the text selection and the focus, it replaces only what has changed. */
export function fill(element, content) {
  const nodes = to_nodes(content);
  const previous = [...element.childNodes];
  const focused = element.contains(document.activeElement) && document.activeElement.href;
  nodes.forEach((node, index) => {
    if (!previous[index]) element.append(node);
    else if (!previous[index].isEqualNode(node)) previous[index].replaceWith(node);
  });
  for (const node of previous.slice(nodes.length)) node.remove();
  if (focused && !element.contains(document.activeElement)) {
    $$('a', element).find((link) => link.href === focused)?.focus({ preventScroll: true });
  }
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
