// How the command asks an engine on a unix socket: answers, refusals, and what is cut short.
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { Api } from '../../src/cli/api.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-get-'))
const socket = join(dir, 'engine')
let server: Server
const LARGE = 'ü'.repeat(300_000)

test.before(async () => {
  server = createServer((q, a) => {
    const path = q.url!.replace('/v1.50', '')
    if (path === '/large') a.end(JSON.stringify({ text: LARGE }))
    else if (path === '/parts') {
      a.write('[1,')
      setImmediate(() => a.end('2]'))
    } else if (path === '/text') a.end('OK')
    else if (path === '/nothing') a.writeHead(204).end()
    else if (path === '/cut') {
      a.writeHead(200, { 'content-length': 100 }).write('{"a":')
      setImmediate(() => a.destroy())
    } else a.writeHead(404, { 'content-type': 'application/json' }).end(JSON.stringify({ message: `no ${path}` }))
  })
  await new Promise<void>((resolve) => server.listen(socket, resolve))
})
test.after.always(() => {
  server.close()
  rmSync(dir, { recursive: true, force: true })
})

const api = (path = socket): Api => new Api({ host: `unix://${path}`, tls: null })

test('answers come whole, in whichever parts', async (t) => {
  t.deepEqual(await api().get('/large'), { text: LARGE })
  t.deepEqual(await api().get('/parts'), [1, 2])
  t.is(await api().get('/text'), 'OK')
  t.is(await api().get('/nothing'), null)
})

test('refusals have their status and words, with filters as the engine reads them', async (t) => {
  await t.throwsAsync(() => api().get('/x', { filters: { label: ['a=b c'] }, all: true, size: false }), {
    name: 'ApiError',
    message: `Error response from daemon: no /x?filters=${encodeURIComponent('{"label":["a=b c"]}').replaceAll('%20', '+')}&all=1`,
  })
  await t.throwsAsync(() => api(join(dir, 'none')).get('/x'), {
    message: /^Cannot connect to the Shoal daemon at unix:/,
  })
})

test('a stream that breaks off says that the connection was lost', async (t) => {
  const stream = await api().stream('GET', '/cut')
  await t.throwsAsync(stream.toArray(), { message: /^lost the connection to the daemon at unix:/ })
})

test('an answer that was cut short, or a path that would be another request, is no answer', async (t) => {
  await t.throwsAsync(() => api().get('/cut'), { message: /^error during connect: GET \/cut .*(cut short|ECONNRESET)/ })
  await t.throwsAsync(() => api().get('/a b\r\nX: y'), { message: /unescaped characters/ })
})
