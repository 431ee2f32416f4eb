import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type ServerDuplexStream, type ServerUnaryCall, status } from '@grpc/grpc-js'
import test, { type ExecutionContext } from 'ava'
import { SessionClient } from '../../src/buildkit/client/session-client.js'
import { ClientConnection } from '../../src/buildkit/wire/connection.js'
import { LayerTool } from '../../src/runtime/index.js'
import { never } from './engine.js'
import { connection, folder, sendsFiles, serve, takesFolder } from './fake-client.js'

const METHODS = [
  ...[
    '/moby.filesync.v1.FileSync/DiffCopy',
    '/moby.filesync.v1.FileSend/DiffCopy',
    '/moby.filesync.v1.Auth/Credentials',
  ],
  ...['/moby.buildkit.secrets.v1.Secrets/GetSecret', '/moby.sshforward.v1.SSH/ForwardAgent'],
]

async function client(t: ExecutionContext, services: Parameters<typeof serve>[2]): Promise<SessionClient> {
  const { ours, theirs } = await connection(t)
  serve(t, theirs, services)
  const session = { id: 's', methods: new Set(METHODS), sharedKey: 's', connection: new ClientConnection(ours) }
  const tool = new LayerTool(new URL('../../native/shoal-layer', import.meta.url).pathname)
  return new SessionClient(session, { tool, dir: folder(t), signal: never, body: null })
}

type Answer = (error: object | null, answer?: object) => void
const answers =
  <Q>(fn: (request: Q) => object | null) =>
  (call: ServerUnaryCall<Q, unknown>, done: Answer): void => {
    const answer = fn(call.request)
    if (answer) done(null, answer)
    else done({ code: status.NOT_FOUND, details: 'none' })
  }

test('a connection that is closed at once throws no error later', async (t) => {
  const session = new ClientConnection((await connection(t)).ours)
  session.close()
  await session.closed
  t.true(session.isClosed)
})

test('credentials of Docker Hub are known by the host that serves its images', async (t) => {
  const known: Record<string, object> = {
    'registry-1.docker.io': { username: 'me', secret: 'word' },
    'token.example': { username: '', secret: 'token' },
  }
  const Credentials = answers(({ host }: { host: string }) => known[host] ?? { username: '', secret: '' })
  const c = await client(t, { Auth: { Credentials } })
  t.deepEqual(await c.credentials('docker.io'), { username: 'me', password: 'word' })
  t.deepEqual(await c.credentials('token.example'), { identitytoken: 'token' })
  t.is(await c.credentials('other.example'), null)
})

test('a secret that is not there is none, and one that is too large is refused', async (t) => {
  const known: Record<string, Buffer> = { small: Buffer.from('s'), large: Buffer.alloc(500 * 1024 + 1) }
  const GetSecret = answers(({ id }: { id: string }) => (known[id] ? { data: known[id] } : null))
  const c = await client(t, { Secrets: { GetSecret } })
  t.deepEqual(Buffer.from((await c.secret('small'))!), known.small)
  t.is(await c.secret('none'), null)
  await t.throwsAsync(c.secret('large'), { code: 'secretTooLarge' })
})

test('an agent answers on its own stream, and its end is the end of the connection', async (t) => {
  const ids: unknown[] = []
  const ForwardAgent = (call: ServerDuplexStream<{ data: Buffer }, { data: Buffer }>): void => {
    ids.push(call.metadata.get('buildkit.ssh.id')[0])
    call.on('data', ({ data }) => call.write({ data: Buffer.from(data.toString().toUpperCase()) }))
    call.on('end', () => call.end())
  }
  const CheckAgent = answers(({ id }: { id: string }) => (id === 'default' ? {} : null))
  const c = await client(t, { SSH: { ForwardAgent, CheckAgent } })
  t.deepEqual([await c.hasAgent('default'), await c.hasAgent('other')], [true, false])
  const { input, output } = c.agent('default')
  input.write('sign')
  t.is(String((await once(output, 'data'))[0]), 'SIGN')
  input.end()
  await once(output, 'end')
  t.deepEqual(ids, ['default'])
})

test('patterns that a header cannot hold are escaped, and too many are reported in plain words', async (t) => {
  const sender = sendsFiles(() => [])
  const c = await client(t, { FileSync: { DiffCopy: sender.DiffCopy } })
  const into = folder(t)
  const receive = (excludePatterns: readonly string[]): Promise<void> =>
    c.receive({
      ...{ folder: 'context', followPaths: ['a b'], includePatterns: [], excludePatterns, into },
      ...{ onBytes: () => {}, signal: never },
    })
  await receive(['ü', 'x'])
  const [sent] = sender.metadata
  t.deepEqual(sent!.get('dir-name'), ['context'])
  t.deepEqual(sent!.get('followpaths'), ['a b'])
  // Node's server joins headers of one name.
  t.is(sent!.get('exclude-patterns').join(', '), '%C3%BC, x')
  t.deepEqual(sent!.get('exclude-patterns-encoded'), ['1'])
  await t.throwsAsync(receive(Array.from({ length: 30_000 }, (_, i) => `pattern-${i}`)), { code: 'metadataTooLarge' })
})

test('what came on standard input can be read again', async (t) => {
  let pulls = 0
  const Pull = (call: ServerDuplexStream<unknown, { data: Buffer }>): void => {
    pulls++
    call.write({ data: Buffer.from(String(call.metadata.get('urlpath')[0])) })
    call.end()
  }
  const c = await client(t, { Upload: { Pull } })
  t.deepEqual([await text(c.upload('id')), await text(c.upload('id'))], ['/id', '/id'])
  t.is(pulls, 1)
})

test('a tree goes to the directory that the client has for it', async (t) => {
  // The client's half asks for each file, as it does when it writes a directory.
  const { received, DiffCopy } = takesFolder()
  const c = await client(t, { FolderSend: { DiffCopy } })
  const root = folder(t)
  mkdirSync(join(root, 'd'))
  for (const name of ['d/f', 'a']) writeFileSync(join(root, name), name.repeat(100_000))
  await c.sendTree(0, root, never)
  t.deepEqual([...received.keys()], ['a', 'd/f'])
  t.is(received.get('d/f'), readFileSync(join(root, 'd/f'), 'utf8'))
})
