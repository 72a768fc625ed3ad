// Loads a page in a browser, sends the same keyed request twice from it, and prints what the browser observed as JSON.
// Usage: node http2_browser.mjs CHROMIUM URL
import { chromium } from 'playwright-core';

const [, , executablePath, url] = process.argv;
const args = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage({ ignoreHTTPSErrors: true });
await page.goto(url);
console.log(JSON.stringify(await page.evaluate(async () => {
  async function pay() {
    const response = await fetch('/pay', { method: 'POST', headers: { 'Idempotency-Key': 'k' }, body: 'amount=1' });
    return [response.status, response.headers.get('Idempotent-Replayed'), await response.text()];
  }
  const [navigation] = performance.getEntriesByType('navigation');
  return { protocol: navigation.nextHopProtocol, responses: [await pay(), await pay()] };
})));
await browser.close();
