// Imports the code blocks of the examples' README, so that the tests run the text that a user copies.
import { readFileSync } from 'node:fs';

const EXAMPLES = new URL('../../../../deploy/examples/receipts/', import.meta.url);
const README = readFileSync(new URL('README.md', EXAMPLES), 'utf8');

/** Returns the JavaScript blocks between a heading and the next one. */
export function blocks(heading) {
  const section = README.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  return [...section.matchAll(/^```js\n(.*?)^```/gms)].map((match) => match[1]);
}

// A module with a data URL can import only absolute URLs.
function urlOf(code) {
  const resolve = (name) => {
    if (name === './client.js') return urlOf(blocks('client.js')[0]);
    return name === './receipts.js' ? new URL('express/receipts.js', EXAMPLES) : import.meta.resolve(name);
  };
  const resolved = code.replace(/ from '([^']+)'/g, (_, name) => ` from "${resolve(name)}"`);
  return `data:text/javascript;base64,${Buffer.from(resolved).toString('base64')}`;
}

/**
 * Runs the first block of a library with the variables `url` and `options`, and returns what it defines.
 * `edit` applies a change that the README describes in its text.
 */
export function setUp(library, options = {}, edit = (code) => code) {
  const code = edit(blocks(library)[0]);
  const names = [...code.matchAll(/^(?:const|async function) (\w+)/gm)].map((match) => match[1]);
  globalThis.readmeVariables = { url: process.env.DATABASE_URL, options };
  return import(urlOf(`const { url, options } = readmeVariables;\n${code}export { ${names} };`));
}

/** Runs the block that shows a handler. `variables` has the names that it uses. */
export function runHandler(variables) {
  const AsyncFunction = (async () => {}).constructor;
  return new AsyncFunction(...Object.keys(variables), blocks('Node.js')[0])(...Object.values(variables));
}
