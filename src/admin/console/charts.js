// The outcome and latency charts. Chart.js is loaded as a classic script and defines the global `Chart`.
import { $, fill, format_clock, format_count, format_ms, make } from './dom.js';

const slots = 60;
const slots_per_tick = 12;
const last_bound_ms = 30_000;

/** The series of the outcome chart. `color` names a custom property in style.css. */
export const outcome_groups = {
  forwarded: { label: 'Forwarded', color: 'blue', outcomes: ['forwarded', 'accepted'] },
  replayed: { label: 'Replayed', color: 'green', outcomes: ['replayed', 'refreshed'] },
  conflict: { label: 'Conflict', color: 'amber', outcomes: ['in_flight', 'outcome_unknown', 'not_replayable'] },
  rejected: {
    label: 'Rejected',
    color: 'purple',
    outcomes: ['key_reused', 'credentials_mismatch', 'key_missing', 'key_invalid', 'key_expired', 'principal_missing',
      'unauthorized', 'rejected'],
  },
  failed: { label: 'Failed', color: 'red', outcomes: ['store_unavailable', 'route_changed', 'bad_gateway', 'timeout'] },
  passthrough: { label: 'Pass-through', color: 'grey', outcomes: ['passthrough'] },
};
const latency_series = [
  { label: 'p50', color: 'blue', member: 'latency_ms', percentile: 'p50' },
  { label: 'p95', color: 'purple', member: 'latency_ms', percentile: 'p95' },
  { label: 'p99', color: 'grey', member: 'latency_ms', percentile: 'p99' },
  { label: 'Store p95', color: 'amber', member: 'keyed_store_ms', percentile: 'p95', dashed: true },
  { label: 'Upstream p95', color: 'green', member: 'keyed_upstream_ms', percentile: 'p95', dashed: true },
];

/**
 * Returns the name of a request's group. A 5xx response is a failure, even if it was forwarded or replayed. The
 * exception is `in_flight`, whose status can be a 5xx only in order to make the client retry.
 */
export const group_of = (outcome, server_error) => (server_error && outcome !== 'in_flight' ? 'failed'
  : Object.keys(outcome_groups).find((name) => outcome_groups[name].outcomes.includes(outcome)));

/** Returns how many requests of an interval or a route belong to `group`, a value of `outcome_groups`. */
export function count_group({ outcomes, server_errors = {} }, group) {
  let total = 0;
  for (const [outcome, count] of Object.entries(outcomes)) {
    // The two counters are not read atomically.
    const errors = Math.min(count, server_errors[outcome] ?? 0);
    if (outcome_groups[group_of(outcome, true)] === group) total += errors;
    if (outcome_groups[group_of(outcome, false)] === group) total += count - errors;
  }
  return total;
}

/** Formats a percentile. The API reports any value above the last bound of its histograms as that bound. */
export const format_percentile = (ms) => `${ms === last_bound_ms ? '≥ ' : ''}${format_ms(ms)}`;

const theme = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** A logarithmic axis with a tick for each power of ten, so that one timeout does not flatten the other values. */
const logarithmic_axis = {
  type: 'logarithmic',
  afterDataLimits(axis) {
    axis.min = 10 ** Math.floor(Math.log10(axis.min));
    axis.max = 10 ** Math.ceil(Math.log10(axis.max));
  },
  afterBuildTicks(axis) {
    const length = Math.round(Math.log10(axis.max / axis.min)) + 1;
    axis.ticks = Array.from({ length }, (_, index) => ({ value: axis.min * 10 ** index }));
  },
};

function create_chart(canvas, type, format_value) {
  const stacked = type === 'bar';
  Chart.defaults.font.family = getComputedStyle(document.body).fontFamily;
  Chart.defaults.font.size = 11;
  // Chart.js 4 reads `border`, and Debian's Chart.js 3 reads `drawBorder`.
  const x = {
    stacked,
    border: { display: false },
    grid: { display: false, drawBorder: false },
    ticks: { maxRotation: 0, autoSkip: false },
  };
  const y = {
    ...(stacked ? { stacked, beginAtZero: true } : logarithmic_axis),
    border: { display: false },
    grid: { drawBorder: false, drawTicks: false },
    ticks: { maxTicksLimit: 6, padding: 8, precision: 0, callback: format_value },
  };
  const label = (item) => ` ${item.dataset.label}: ${format_value(item.raw)}`;
  return new Chart(canvas, {
    type,
    options: {
      animation: false,
      maintainAspectRatio: false,
      interaction: { mode: 'index', intersect: false },
      datasets: { bar: { categoryPercentage: 1, barPercentage: 0.8 } },
      elements: { line: { borderWidth: 1.5 }, point: { radius: 1 } },
      scales: { x, y },
      plugins: { legend: { display: false }, tooltip: { filter: (item) => item.raw > 0, callbacks: { label } } },
    },
  });
}

/** Draws `series` in a panel. `value_of(interval, series)` returns a number, or undefined for a gap. */
export function draw(panel, { type, series, value_of, format_value }, { history, step_seconds, window }) {
  const canvas = $('canvas', panel);
  const chart = Chart.getChart(canvas) ?? create_chart(canvas, type, format_value);
  // The axis always spans the whole time range, even if the instance has started within it.
  const missing = slots - history.length;
  const earlier = Array.from({ length: missing },
    (_, index) => Date.parse(history[0].start) - (missing - index) * step_seconds * 1000);
  const times = [...earlier, ...history.map((interval) => Date.parse(interval.start))];
  chart.data.labels = times.map(format_clock);
  series.forEach((item, index) => {
    const data = [...earlier.map(() => null), ...history.map((interval) => value_of(interval, item) ?? null)];
    const color = theme(item.color);
    chart.data.datasets[index] ??= { label: item.label, ...(item.dashed && { borderDash: [4, 3], order: -1 }) };
    Object.assign(chart.data.datasets[index], { data, backgroundColor: color, borderColor: color });
  });
  const { x, y } = chart.options.scales;
  const period_of = (index) => Math.floor(times[index] / (slots_per_tick * step_seconds * 1000));
  x.ticks.callback = (index) =>
    (period_of(index) > period_of(index - 1) ? format_clock(times[index]).slice(0, 5) : null);
  x.ticks.color = y.ticks.color = theme('muted');
  y.grid.color = theme('line');
  chart.update();
  fill($('.legend', panel), series.map((item) =>
    make(`li.${item.color}`, [`${item.label} `, make('b', format_value(value_of(window, item)))])));
}

export function draw_charts(overview) {
  fill($('#outcomes .scope'), `This instance, requests per ${overview.step_seconds} s`);
  draw($('#outcomes'), {
    type: 'bar',
    series: Object.values(outcome_groups),
    value_of: count_group,
    format_value: format_count,
  }, overview);
  draw($('#latency'), {
    type: 'line',
    series: latency_series,
    value_of: (interval, { member, percentile }) => interval[member]?.[percentile],
    format_value: format_percentile,
  }, overview);
}
