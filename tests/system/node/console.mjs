// Drives the admin console in a browser. One operator signs in and records a response for an unknown outcome, while a
// second operator tries to release the same record. Prints the observed page text as JSON.
// Usage: node console.mjs CHROMIUM URL TOKEN [SCREENSHOT]
import { chromium } from 'playwright-core';

const [, , executablePath, url, token, screenshot] = process.argv;
const args = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const browser = await chromium.launch({ executablePath, args });
const report = { errors: [], observed: {} };

async function openConsole() {
  const page = await browser.newPage();
  page.on('pageerror', (error) => report.errors.push(String(error)));
  page.on('console', (message) => {
    if (/Content Security Policy/.test(message.text())) report.errors.push(message.text());
  });
  page.on('request', (request) => {
    if (!request.url().startsWith(url)) report.errors.push(`unexpected external request: ${request.url()}`);
  });
  await page.goto(url);
  return page;
}

const page = await openConsole();
await page.getByLabel('Token').fill('wrong');
await page.getByRole('button', { name: 'Sign in' }).click();
report.observed.wrong_token = await page.getByText('The token is invalid.').textContent();
await page.getByLabel('Token').fill(token);
await page.keyboard.press('Enter');

const records = page.locator('#records tbody tr');
await records.first().waitFor();
report.observed.row = await records.first().innerText();
await records.first().getByRole('button').focus();
await page.keyboard.press('Enter');
await page.locator('#timeline li').first().waitFor();
report.observed.timeline = await page.locator('#timeline').innerText();
report.observed.details = await page.locator('#record dl').innerText();
if (screenshot) await page.screenshot({ path: screenshot, fullPage: true });

const colleague = await openConsole();
await colleague.getByLabel('Token').fill(token);
await colleague.keyboard.press('Enter');
await colleague.getByLabel('Record ID').fill('0'.repeat(64));
await colleague.keyboard.press('Enter');
await colleague.locator('#by-id ~ .error:not(:empty)').waitFor();
await colleague.getByLabel('Record ID')
  .fill(await page.locator('#record dt:text-is("Key hash") + dd').innerText());
await colleague.keyboard.press('Enter');
await colleague.getByRole('button', { name: 'Release key…' }).click();
await colleague.locator('#change').getByLabel('Reason').fill('not in the ledger');

await page.getByRole('button', { name: 'Resolve…' }).click();
const change = page.locator('#change');
await change.getByLabel('Body').fill('{"id":"pay_1"}');
await change.getByRole('button', { name: 'Resolve record' }).click();
report.observed.reason_required = await change.isVisible();
await change.getByLabel('Reason').fill('found in the ledger');
await change.getByRole('button', { name: 'Resolve record' }).click();
await change.waitFor({ state: 'hidden' });
await page.locator('#records + .empty').waitFor();
report.observed.remaining_records = await records.count();
await colleague.locator('#change').getByRole('button', { name: 'Release key' }).click();
report.observed.conflict = await colleague.getByText('The record was not released').textContent();
await browser.close();
console.log(JSON.stringify(report));
