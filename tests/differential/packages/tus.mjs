// The tus server, and a client that uploads a part of a file, resumes the upload and downloads the result.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import http from 'node:http';
import { FileStore } from '@tus/file-store';
import { Server } from '@tus/server';
import { Upload } from 'tus-js-client';

export function server(directory, ...extensions) {
  const datastore = new FileStore({ directory });
  datastore.extensions.push(...extensions);
  const tus = new Server({ path: '/files', datastore });
  return http.createServer((request, response) => tus.handle(request, response));
}

export async function client(url, size, headers = {}) {
  const data = randomBytes(size);
  const options = { endpoint: `${url}/files`, headers, retryDelays: null };
  const uploadUrl = await new Promise((resolve, onError) => {
    const onChunkComplete = () => upload.abort().then(() => resolve(upload.url));
    const upload = new Upload(data, { ...options, chunkSize: 1000, onChunkComplete, onError });
    upload.start();
  });
  await new Promise((onSuccess, onError) => new Upload(data, { ...options, uploadUrl, onSuccess, onError }).start());
  assert(data.equals(Buffer.from(await (await fetch(uploadUrl)).arrayBuffer())));
  await Upload.terminate(uploadUrl, options);
  return 'uploaded';
}

/** Uploads a file in two parallel parts, and returns the URL of the result. */
export function uploadInParts(url, size, headers) {
  return new Promise((resolve, onError) => {
    const options = { endpoint: `${url}/files`, headers, retryDelays: [0, 100, 1000], parallelUploads: 2 };
    const upload = new Upload(randomBytes(size), { ...options, onSuccess: () => resolve(upload.url), onError });
    upload.start();
  });
}
