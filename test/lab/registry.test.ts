import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { serveRegistry } from '../../src/lab/registry.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-registry-'))
const server = await serveRegistry(dir, '127.0.0.1', 0)
const top = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
test.after.always(() => {
  server.closeAllConnections()
  server.close()
  rmSync(dir, { recursive: true, force: true })
})

const digestOf = (data: string): string => `sha256:${createHash('sha256').update(data).digest('hex')}`
const send = (method: string, path: string, body?: string, headers: Record<string, string> = {}): Promise<Response> =>
  fetch(new URL(path, top), { method, headers, ...(body === undefined ? {} : { body }) })
const codeOf = async (r: Response): Promise<string> =>
  ((await r.json()) as { errors: { code: string }[] }).errors[0]!.code

async function push(repository: string, data: string): Promise<string> {
  const begun = await send('POST', `/v2/${repository}/blobs/uploads/`)
  const done = await send('PUT', `${begun.headers.get('location')}?digest=${digestOf(data)}`, data)
  if (done.status !== 201) throw new Error(`push: ${done.status}`)
  return digestOf(data)
}
const TYPE = 'application/vnd.oci.image.manifest.v1+json'
const manifest = (config: string, layer: string): string =>
  JSON.stringify({ schemaVersion: 2, config: { digest: config }, layers: [{ digest: layer }] })

test('what was pushed is pulled, by tag and by digest', async (t) => {
  const text = manifest(await push('team/web', '{}'), await push('team/web', 'layer'))
  t.is((await send('PUT', '/v2/team/web/manifests/1.0', text, { 'content-type': TYPE })).status, 201)
  for (const reference of ['1.0', digestOf(text)]) {
    const r = await send('GET', `/v2/team/web/manifests/${reference}`)
    t.is(r.headers.get('content-type'), TYPE)
    t.is(r.headers.get('docker-content-digest'), digestOf(text))
    t.is(await r.text(), text)
  }
  t.deepEqual(await (await send('GET', '/v2/team/web/tags/list')).json(), { name: 'team/web', tags: ['1.0'] })
  const part = await send('GET', `/v2/team/web/blobs/${digestOf('layer')}`, undefined, { range: 'bytes=1-2' })
  t.is(part.status, 206)
  t.is(await part.text(), 'ay')
})

test('a blob comes in pieces, and a piece that is sent twice is refused', async (t) => {
  const place = (await send('POST', '/v2/pieces/blobs/uploads/')).headers.get('location')!
  t.is((await send('PATCH', place, 'abc', { 'content-range': '0-2' })).headers.get('range'), '0-2')
  t.is((await send('PATCH', place, 'abc', { 'content-range': '0-2' })).status, 416)
  t.is((await send('PUT', `${place}?digest=${digestOf('abcdef')}`, 'def')).status, 201)
  t.is(await (await send('GET', `/v2/pieces/blobs/${digestOf('abcdef')}`)).text(), 'abcdef')
  const known = await send('POST', `/v2/other/blobs/uploads/?mount=${digestOf('abcdef')}&from=pieces`)
  t.is(known.status, 201)
})

test('nothing is kept under a digest that it does not have', async (t) => {
  const place = (await send('POST', '/v2/wrong/blobs/uploads/')).headers.get('location')!
  const refused = await send('PUT', `${place}?digest=${digestOf('right')}`, 'wrong')
  t.is(refused.status, 400)
  t.is(await codeOf(refused), 'DIGEST_INVALID')
  t.is((await send('GET', `/v2/wrong/blobs/${digestOf('right')}`)).status, 404)
})

test('a tag never points to an image whose layers are not there', async (t) => {
  const text = manifest(await push('half', '{}'), digestOf('never pushed'))
  const refused = await send('PUT', '/v2/half/manifests/1', text)
  t.is(refused.status, 400)
  t.is(await codeOf(refused), 'MANIFEST_BLOB_UNKNOWN')
  t.is((await send('GET', '/v2/half/manifests/1')).status, 404)
})

test('a deleted manifest takes its tags along', async (t) => {
  const text = manifest(await push('gone', '{}'), await push('gone', 'x'))
  for (const tag of ['a', 'b']) await send('PUT', `/v2/gone/manifests/${tag}`, text)
  t.is((await send('DELETE', '/v2/gone/manifests/a')).status, 202)
  t.is((await send('GET', '/v2/gone/manifests/b')).status, 200)
  t.is((await send('DELETE', `/v2/gone/manifests/${digestOf(text)}`)).status, 202)
  t.is((await send('GET', '/v2/gone/manifests/b')).status, 404)
})

test('paths that are none of the registry are refused', async (t) => {
  for (const path of [
    '/',
    '/v2/UPPER/tags/list',
    '/v2/a/manifests/%2e%2e%2fx',
    '/v2/a/blobs/sha256:1',
    '/v2/a/blobs/uploads/x',
  ])
    t.true([400, 404].includes((await send('GET', path)).status), path)
  t.is((await send('PUT', '/v2/a/manifests/-bad', '{}')).status, 400)
  t.is((await send('PUT', '/v2/a/manifests/1', 'no json')).status, 400)
})
