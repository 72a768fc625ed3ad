// Drives the admin console in a browser through an incident; see ../console/console_test.py. Each output line is a JSON object.
// `{ "step": NAME }` asks the test to do something and waits for its result on standard input. The last line is the
// report, with the observed page text.
// Usage: node console.mjs CHROMIUM URL TOKEN
import { createInterface } from 'node:readline';
import { chromium } from 'playwright-core';

const [, , executablePath, url, token] = process.argv;
const args = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const browser = await chromium.launch({ executablePath, args });
const input = createInterface({ input: process.stdin });
const replies = input[Symbol.asyncIterator]();
const errors = [];
const observed = {};

async function step(name) {
  console.log(JSON.stringify({ step: name }));
  return JSON.parse((await replies.next()).value);
}

const page = await browser.newPage({ timezoneId: 'Asia/Tokyo' });
page.on('pageerror', (error) => errors.push(String(error)));
page.on('console', (message) => {
  // The browser also logs the error responses and refused connections that the scenario causes.
  const expected = /^Failed to load resource/.test(message.text()) && message.location().url.startsWith(`${url}/v1/`);
  if (['error', 'warning'].includes(message.type()) && !expected) errors.push(message.text());
});
page.on('request', (request) => {
  if (!request.url().startsWith(url)) errors.push(`unexpected external request: ${request.url()}`);
});
const text = (selector) => page.locator(selector).innerText();
const filled = (selector) => page.locator(`${selector}:not(:empty)`).innerText();
const rows = (selector) => page.locator(`${selector} tbody tr`).allInnerTexts();
const button = (name) => page.getByRole('button', { name, exact: true });
const tile = (title) => page.locator('.tile', { hasText: title }).locator('strong');
const overflow = () => page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
const change = page.locator('#change');
const bulk = page.locator('#bulk');

async function search(value) {
  await page.keyboard.insertText(value);
  await page.keyboard.press('Enter');
}

async function signIn() {
  await page.goto(url);
  await page.getByLabel('Token').fill('wrong');
  await page.keyboard.press('Enter');
  observed.wrong_token = await filled('#login .error');
  await page.getByLabel('Token').fill(token);
  await page.keyboard.press('Enter');
}

async function watchCrash() {
  await tile('Keys that need attention').getByText('1', { exact: true }).waitFor();
  observed.duplicates = await tile('Duplicates prevented').innerText();
  observed.charted = await page.evaluate(() => Object.fromEntries(
    Chart.getChart(document.querySelector('#outcomes canvas')).data.datasets
      .map(({ label, data }) => [label, data.reduce((sum, count) => sum + count, 0)])));
  observed.rejections = await page.locator('#rejections li').allInnerTexts();
  await step('crash');
  observed.outage = await filled('#outage');
  await step('restart');
  await tile('Keys that need attention').getByText('4', { exact: true }).waitFor();
  await page.locator('#attention tbody tr').nth(3).waitFor();
  observed.restart = await text('#notice');
  observed.duplicates_after_restart = await tile('Duplicates prevented').innerText();
  observed.attention = await rows('#attention');
}

async function previewGroup() {
  const link = page.locator('#attention').getByRole('link', { name: '3 keys: lease expired' });
  await link.waitFor();
  observed.groups = await page.locator('#attention li').allInnerTexts();
  observed.deadline = await page.locator('#attention .banner time').getAttribute('datetime');
  await link.click();
  await button('Release matching…').click();
  await button('Release 3 keys').waitFor();
  observed.group_preview = await rows('#bulk');
  observed.group_warning = await text('#bulk .warning');
  await button('Close').click();
}

async function resolveFromErrorBody() {
  observed.found = [];
  for (const [value, path] of [['b', '/pay/b'], ['order-c', '/pay/c']]) {
    await page.getByRole('searchbox').focus();
    await search(value);
    await page.locator('#results').getByText(path).waitFor();
    observed.found.push((await rows('#results')).length);
  }
  await page.getByRole('searchbox').blur();
  await page.keyboard.press('/');
  await search('0'.repeat(32));
  observed.not_found = await filled('#results .empty');
  await page.getByRole('searchbox').focus();
  await search(await step('retry'));
  await page.locator('#timeline li').first().waitFor();
  await page.reload();
  await page.locator('#timeline li').first().waitFor();
  observed.record = await text('#record');
  observed.injected_elements = await page.locator('main img').count();

  await button('Resolve…').press('Enter');
  await change.getByLabel('Body').fill('{"id":');
  await button('Resolve record').click();
  observed.reason_required = await change.getByLabel('Reason').evaluate((field) => field === document.activeElement);
  await change.getByLabel('Reason').fill('found in the ledger');
  await page.keyboard.press('Enter');
  observed.malformed = await filled('#change .error');
  await change.getByLabel('Body').fill('{"id":"pay_1"}');
  await change.getByLabel('Content-Type').fill('');
  await button('Resolve record').click();
  await change.getByText('needs a Content-Type').waitFor();
  await change.getByLabel('Content-Type').fill('application/json');
  await change.getByLabel('Other headers').fill('no colon');
  await button('Resolve record').click();
  await change.getByText('Name: value').waitFor();
  await change.getByLabel('Other headers').fill('Location: https://shop.test/1\nX-Tag: a\nX-Tag: b\n');
  await button('Resolve record').click();
  await page.locator('#record-state').getByText('completed').waitFor();
}

async function releaseInBulk() {
  await page.getByRole('link', { name: 'Records' }).click();
  await page.getByRole('link', { name: /^Show \d keys that need attention$/ }).click();
  await page.locator('#waiting').waitFor({ state: 'hidden' });
  await page.getByLabel('Created since').fill('1h');
  await page.locator('#filter').getByLabel('Label').fill('account=acme');
  await page.keyboard.press('Enter');
  await page.waitForURL(/label=/);
  await page.reload();
  await page.locator('#results tbody tr').first().waitFor();
  observed.filter = new URL(page.url()).hash;
  observed.filtered = await rows('#results');

  await button('Release matching…').click();
  await bulk.getByLabel('Reason').fill('not in the ledger');
  await bulk.getByLabel('Type 2 to confirm').fill('3');
  observed.wrong_count_accepted = await button('Release 2 keys').isEnabled();
  await step('change after the preview');
  await bulk.getByLabel('Type 2 to confirm').fill('2');
  await page.keyboard.press('Enter');
  observed.release = await bulk.getByText('Finished:').innerText();
  observed.release_results = await rows('#bulk');
  await button('Close').click();
}

async function redeliverInBulk() {
  await step('dead letter');
  await page.goto(`${url}/console#/records?state=undelivered`);
  await page.locator('#results').getByText('/hooks').waitFor();
  observed.redeliver = [];
  for (const acceptRisk of [false, true]) {
    await button('Redeliver matching…').click();
    await bulk.getByLabel('Reason').fill('the receiver is repaired');
    await bulk.getByRole('checkbox').setChecked(acceptRisk);
    await bulk.getByLabel('Type 1 to confirm').fill('1');
    await page.keyboard.press('Enter');
    observed.redeliver.push(await bulk.getByText('Finished:').innerText());
    await page.keyboard.press('Escape');
  }
}

// Loads a faulty page as a control for the error listeners and for overflow().
async function loadFaultyPage() {
  const before = errors.length;
  const body = '<p style="width: 999px">wide</p><script>console.error("logged"); throw new Error("thrown")</script>';
  await page.route('http://control.invalid/', (route) => route.fulfill({ contentType: 'text/html', body }));
  await page.goto('http://control.invalid/');
  observed.control = { overflow: await overflow(), errors: errors.splice(before) };
}

try {
  const parts = [signIn, watchCrash, previewGroup, resolveFromErrorBody, releaseInBulk, redeliverInBulk];
  for (const part of parts) await part();
  await page.setViewportSize({ width: 360, height: 740 });
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.locator('#routes table').waitFor();
  const top = async (selector) => (await page.locator(selector).boundingBox()).y;
  observed.attention_first = await top('#attention') < await top('#store-tiles');
  observed.phone_overflow = [await overflow()];
  for (const [name, content] of [['Requests', '#request-list table'], ['Records', '#results table'],
    ['Repeats', '#endpoints table'], ['Policies', '#policy-list details']]) {
    await page.locator('#top').getByRole('link', { name }).click();
    await page.locator(content).first().waitFor();
    observed.phone_overflow.push(await overflow());
  }
  await loadFaultyPage();
} catch (error) {
  errors.push(error.stack, await text('body'));
}
await browser.close();
input.close();
console.log(JSON.stringify({ errors, observed }));
