// Converts a recorded response to text, and its body to a file.
const displayed_bytes = 65536;
/** The admin API omits a larger body. */
const max_body_bytes = 8 << 20;
/** A browser decompresses each input at once, and 1 KiB can become 1 MiB. Small inputs therefore limit the memory. */
const input_bytes = 1024;
/** The names that DecompressionStream has for a coding. Some servers omit the zlib wrapper from `deflate`. */
const formats = new Map([['deflate', ['deflate', 'deflate-raw']], ['br', ['brotli']]]);
const extensions = new Map([['br', 'br'], ['gzip', 'gz'], ['zstd', 'zst']]);

const to_bytes = (binary) => Uint8Array.from(binary, (byte) => byte.charCodeAt(0));

/** Returns the content codings, as http::content_coding() does. */
const content_coding = (headers) => (headers ?? []).filter(([name]) => name.toLowerCase() === 'content-encoding')
  .flatMap(([, value]) => value.toLowerCase().split(',')).map((coding) => coding.trim().replace(/^x-gzip$/, 'gzip'))
  .filter((coding) => coding && coding !== 'identity').join(', ');

/** Decompresses `binary` until the result exceeds `displayed_bytes`. Throws if the format or the data is invalid. */
async function decompress(binary, format) {
  let offset = 0;
  const pull = (controller) => (offset >= binary.length ? controller.close()
    : controller.enqueue(to_bytes(binary.slice(offset, offset += input_bytes))));
  const reader = new ReadableStream({ pull }).pipeThrough(new DecompressionStream(format)).getReader();
  const parts = [];
  for (let size = 0; size <= displayed_bytes; size += parts.at(-1).length) {
    const { done, value } = await reader.read();
    if (done) break;
    parts.push(value);
  }
  reader.cancel().catch(() => {});  // An error in the part that is not displayed does not matter.
  return new Uint8Array(await new Blob(parts).arrayBuffer());
}

/** Returns the charset that Content-Type declares, or UTF-8. */
function declared_charset(headers) {
  const type = headers?.findLast(([name]) => name.toLowerCase() === 'content-type')?.[1] ?? '';
  return /;\s*charset="?([^\s";]+)/i.exec(type)?.[1] ?? 'utf-8';
}

function decode_text(bytes, charset) {
  try {
    return new TextDecoder(charset).decode(bytes);
  } catch {
    return `(this browser cannot decode ${charset}, so the body is shown as UTF-8)\n${new TextDecoder().decode(bytes)}`;
  }
}

const explain_missing_body = (size) => (size > max_body_bytes
  ? `(the body of ${size} bytes is recorded, but the console shows no body above 8 MiB)`
  : `(the body of ${size} bytes could not be read, because the record has just expired or changed)`);

async function format_body({ headers, body, body_bytes }) {
  if (!body && body_bytes > 0) return explain_missing_body(body_bytes);
  const binary = atob(body ?? '');
  const coding = binary && content_coding(headers);
  const to_text = (bytes) => decode_text(bytes, declared_charset(headers)).replaceAll('\r\n', '\n');
  if (!coding) {
    const raw = to_bytes(binary.slice(0, displayed_bytes));
    return to_text(raw) + (body_bytes > raw.length ? `\n(${body_bytes - raw.length} more bytes)` : '');
  }
  for (const format of formats.get(coding) ?? [coding]) {
    const bytes = await decompress(binary, format).catch(() => null);
    if (!bytes) continue;
    return to_text(bytes.subarray(0, displayed_bytes))
      + (bytes.length > displayed_bytes ? `\n(only the first ${displayed_bytes} decompressed bytes are shown)` : '');
  }
  return `(${body_bytes} bytes that this browser cannot decompress as ${coding}; download them instead)`;
}

/** Returns the status, headers, body and trailers of a record that has a response. */
export async function format_response(record) {
  const lines = (fields) => (fields ?? []).map(([name, value]) => `${name}: ${value}\n`).join('');
  return `${record.status}\n${lines(record.headers)}\n${await format_body(record)}\n${lines(record.trailers)}`;
}

/** Returns the `href` and `download` of a link to the body as it was recorded. The caller must revoke the URL. */
export function make_download({ key_hash, headers, body }) {
  // With its own type, an HTML body could run as a page of the console's origin.
  const blob = new Blob([to_bytes(atob(body))], { type: 'application/octet-stream' });
  const extension = extensions.get(content_coding(headers)) ?? 'bin';
  return { href: URL.createObjectURL(blob), download: `${key_hash}.${extension}` };
}
