// BuildKit's endpoints: connections that are upgraded to HTTP/2, whatever lies below them.

import { readFileSync } from 'node:fs'
import { type RequestOptions, request } from 'node:http'
import { request as requestTls } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import test from 'ava'
import { Auth, Control, FileSync, StatusResponse } from '#proto/buildkit'
import { serveCalls } from '../../src/buildkit/wire/call-server.js'
import { ClientConnection } from '../../src/buildkit/wire/connection.js'
import { BASE, engine, never } from '../buildkit/engine.js'
import { folder, sendsFiles, serve as serveFiles } from '../buildkit/fake-client.js'
import { writeCertificates } from '../support/api-certificates.js'
import { ask, listen, message, serve } from './serve.js'

/** The connection after the answer, or the answer that refuses it. */
const upgrade = (
  o: RequestOptions,
  send: typeof request = request,
): Promise<{ readonly status: number; readonly socket: Duplex | null }> =>
  new Promise((resolve, reject) => {
    const headers = { Connection: 'Upgrade', Upgrade: 'h2c', Host: '', ...(o.headers as Record<string, string>) }
    send({ method: 'POST', ...o, headers })
      .on('upgrade', (res, socket, head) => {
        socket.unshift(head)
        resolve({ status: res.statusCode!, socket })
      })
      .on('response', (res) => resolve({ status: res.statusCode!, socket: null }))
      .on('error', reject)
      .end()
  })

const session = (id: string): Record<string, string> => ({
  'X-Docker-Expose-Session-Uuid': id,
  'X-Docker-Expose-Session-Grpc-Method': '/moby.filesync.v1.FileSync/DiffCopy',
})

test('a client calls the engine over an upgraded connection, with and without TLS', async (t) => {
  const { buildkit } = await engine(t)
  const workers = async (socket: Duplex | null): Promise<string[]> => {
    const client = new ClientConnection(socket!)
    t.teardown(() => client.close())
    return (await client.ask(Control.ListWorkers, {}, never)).records.map((r) => r.id)
  }
  const socketPath = await serve(t, { buildkit })
  t.deepEqual(await workers((await upgrade({ socketPath, path: '/grpc' })).socket), ['shoal'])

  const dir = folder(t)
  writeCertificates(dir)
  const [key, cert] = ['key', 'cert'].map((name) => readFileSync(join(dir, `server/${name}.pem`), 'utf8'))
  const place = { host: '127.0.0.1', port: 0 }
  const server = await listen(t, { buildkit }, place, { key: key!, cert: cert!, ca: null })
  const { port } = server.address() as AddressInfo
  const secure = { host: '127.0.0.1', port, rejectUnauthorized: false }
  t.deepEqual(await workers((await upgrade({ ...secure, path: '/grpc' }, requestTls)).socket), ['shoal'])
  // The other direction is another part of HTTP/2, and looks at other members of the socket.
  const { socket } = await upgrade({ ...secure, path: '/session', headers: session('s1') }, requestTls)
  const sender = sendsFiles(() => [{ path: 'Dockerfile', content: `FROM ${BASE}` }])
  serveFiles(t, socket as never, { FileSync: { DiffCopy: sender.DiffCopy } })
  const { ids, error } = await plainBuild(socketPath, 's1')
  t.is(ids.length, 1, error)
})

/** As clients before 23 build: what was told, and the image. */
async function plainBuild(
  socketPath: string,
  id: string,
  query = '',
): Promise<{ readonly names: string[]; readonly ids: string[]; readonly error: string }> {
  const { text } = await ask(socketPath, 'POST', `/build?version=2&remote=client-session&session=${id}&t=app${query}`)
  const lines = text
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => JSON.parse(line) as { id?: string; aux: unknown; error?: string })
  const of = (kind: string): unknown[] => lines.filter((l) => l.id === kind).map((l) => l.aux)
  return {
    names: of('moby.buildkit.trace').flatMap((aux) =>
      StatusResponse.decode(Buffer.from(aux as string, 'base64')).vertexes.map((v) => v.name),
    ),
    ids: of('moby.image.id').map((aux) => (aux as { ID: string }).ID),
    error: lines.at(-1)?.error ?? '',
  }
}

test('a client without gRPC builds with its session, and gets the same progress', async (t) => {
  const { buildkit } = await engine(t)
  const socketPath = await serve(t, { buildkit })
  const { socket } = await upgrade({ socketPath, path: '/session', headers: session('s1') })
  const sender = sendsFiles(() => [{ path: 'Dockerfile', content: `FROM ${BASE}\nARG A\nRUN $A\nRUN echo` }])
  serveFiles(t, socket as never, { FileSync: { DiffCopy: sender.DiffCopy } })
  const { names, ids } = await plainBuild(socketPath, 's1')
  t.true(names.includes('[2/3] RUN $A'), names.join('\n'))
  t.regex(ids[0]!, /^sha256:/)
  const failed = await plainBuild(socketPath, 's1', '&target=none')
  t.regex(failed.error, /target stage "?none"? could not be found/)
})

test('a build ends when its client dies instead of answering', async (t) => {
  const { buildkit } = await engine(t)
  const socketPath = await serve(t, { buildkit })
  const { socket } = await upgrade({ socketPath, path: '/session', headers: session('s1') })
  // All that was sent was read, so the engine sees an end and no error, and has nothing more to send that could fail.
  const dies = async (): Promise<void> => void setImmediate(() => socket!.destroy())
  serveCalls(socket!, new Map([[FileSync.DiffCopy.path, () => dies().then(() => new Promise(() => {}))]]))
  t.regex((await plainBuild(socketPath, 's1')).error, /build client disconnected/)
})

test('such a build is cancelled by its id', async (t) => {
  const on = await engine(t)
  const socketPath = await serve(t, on)
  const { socket } = await upgrade({ socketPath, path: '/session', headers: session('s1') })
  const sender = sendsFiles(() => [{ path: 'Dockerfile', content: `FROM ${BASE}\nRUN wait` }])
  serveFiles(t, socket as never, { FileSync: { DiffCopy: sender.DiffCopy } })
  const building = plainBuild(socketPath, 's1', '&buildid=b1')
  await on.solver.waiting
  t.is((await ask(socketPath, 'POST', '/build/cancel?id=b1')).status, 200)
  t.is((await building).error, 'context canceled')
})

test('a connection that asks for no upgrade, or names no session, is refused', async (t) => {
  const { buildkit } = await engine(t)
  const socketPath = await serve(t, { buildkit })
  t.regex(message(await ask(socketPath, 'POST', '/grpc')), /Upgrade: h2c/)
  t.is((await upgrade({ socketPath, path: '/session' })).status, 400)
})

test('origin checks and authorization plugins apply to these endpoints too', async (t) => {
  const { buildkit } = await engine(t)
  const server = await listen(t, { buildkit }, { host: '127.0.0.1', port: 0 })
  const { port } = server.address() as AddressInfo
  const page = { Host: '127.0.0.1', Origin: 'http://evil.example' }
  t.is((await upgrade({ host: '127.0.0.1', port, path: '/grpc', headers: page })).status, 403)
  const no = { name: 'no', call: async () => ({ Allow: false, Msg: 'not today' }) }
  const socketPath = await serve(t, { buildkit, authorizers: [no] })
  t.is((await upgrade({ socketPath, path: '/grpc' })).status, 403)
  t.is((await upgrade({ socketPath, path: '/session', headers: session('s1') })).status, 403)
})

test("a build takes its context from the request's body, with dockerode's session or without any", async (t) => {
  const on = await engine(t)
  const socketPath = await serve(t, on)
  // dockerode sends an empty chunked body, and lists no methods.
  const headers = { 'X-Docker-Expose-Session-Uuid': 's1', 'Transfer-Encoding': 'chunked' }
  const { socket } = await upgrade({ socketPath, path: '/session', headers })
  const hosts: string[] = []
  const Credentials = (call: { request: { host: string } }, done: (e: null, answer: object) => void): void => {
    hosts.push(call.request.host)
    done(null, Auth.Credentials.response.create({ username: 'joe', secret: 'secret' }))
  }
  serveFiles(t, socket as never, { Auth: { Credentials } })
  const build = async (query: string, dockerfile: string): Promise<string> =>
    (await ask(socketPath, 'POST', `/build?version=2${query}`, dockerfile, 'application/x-tar')).text
  for (const query of ['&session=s1', '']) {
    t.regex(await build(query, `FROM ${BASE}\nRUN echo`), /moby.image.id/)
    await build(query, 'FROM registry.test/private')
  }
  t.deepEqual(hosts, ['registry.test'])
})
