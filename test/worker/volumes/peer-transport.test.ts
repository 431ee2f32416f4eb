// Each side of a move, against the bytes of the other side.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { PassThrough } from 'node:stream'
import { createServer, type TLSSocket } from 'node:tls'
import test, { type ExecutionContext } from 'ava'
import { Volume, VolumeMove } from '#proto'
import { ShoalError } from '../../../src/common/index.js'
import { MOVE_PROTOCOL } from '../../../src/worker/volumes/peer-connection.js'
import { PeerVolumeTransport, type PeerVolumeTransportModules } from '../../../src/worker/volumes/peer-transport.js'
import type { ReceiveJob, SendJob } from '../../../src/worker/volumes/transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { frame, ScriptedPeer } from '../../support/scripted-peer.js'
import { until } from '../../support/until.js'
import { testAuthority } from '../certificates.js'

const LOST = 'lost the connection to the target'
const UPGRADED = 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: shoal-volume/1\r\n'
const HEADER = '{"bytes":0,"canResume":true}\n'

const issue = await testAuthority()
const [sourceIdentity, identity] = [await issue('w1', 'worker'), await issue('w2', 'worker')]

/** A `shoal-layer` that exits when the test says so. */
function fakeProcess() {
  const [stdin, stdout] = [new PassThrough(), new PassThrough()]
  const done = once(stdin, 'exit').then(([error]) => (error ? Promise.reject(error) : undefined))
  done.catch(() => {})
  const exit = (error?: Error): void => {
    stdout.end()
    stdin.emit('exit', error)
  }
  const process = { stdin, stdout, done, exit, input: '', kill: async () => {} }
  stdin.on('data', (chunk: Buffer) => {
    process.input += chunk
  })
  return process
}

/** Follows a transfer: "running", "done" or the error's message. */
function follow(transfer: Promise<unknown>) {
  const outcome = {
    state: 'running',
    settled: transfer.then(
      () => 'done',
      (e: Error) => e.message,
    ),
  }
  void outcome.settled.then((state) => Object.assign(outcome, { state }))
  return outcome
}

/** Starts a send, and resolves when its sender has started. */
async function startSend() {
  const [clock, target, sender] = [new FakeClock(), new ScriptedPeer(), fakeProcess()]
  const upgrade = { url: '/volumes/copy', headers: { upgrade: MOVE_PROTOCOL } } as IncomingMessage
  let connect = () => {}
  const server: PeerVolumeTransportModules['server'] = {
    listen: async () => 1,
    onUpgrade(listener) {
      connect = () => listener(upgrade, target.connection, 'w2')
    },
  }
  const start = () => {
    sender.stdout.emit('started')
    return sender
  }
  const modules = { clock, server, tool: { start }, copies: { allocatedBytes: () => 0 }, swarm: () => ({}) }
  const transport = new PeerVolumeTransport(modules as unknown as PeerVolumeTransportModules)
  const job: SendJob = {
    volume: Volume.create({ move: VolumeMove.create({ copyId: 'copy', target: 'w2' }) }),
    record: { name: 'data', mountpoint: tmpdir() } as SendJob['record'],
    excludedMembers: [],
    onListening: connect,
    seal: async () => {},
  }
  const move = new AbortController()
  const outcome = follow(transport.send(job, move.signal))
  await once(sender.stdout, 'started')
  return { clock, move, target, sender, outcome }
}

test('before the final pass, a closed connection fails the send at once', async (t) => {
  const { clock, target, sender, outcome } = await startSend()
  target.send(frame(1, 'p'))
  await once(sender.stdin, 'data')
  target.close()
  await clock.settle()
  t.is(outcome.state, LOST)
})

/** Starts a send that runs up to the output of its final pass. */
async function sendFinalPass() {
  const send = await startSend()
  send.target.send(frame(1, 'f'))
  send.sender.stdout.write('files')
  await send.clock.settle()
  return send
}

test("the source sends its end frame once its sender has succeeded, and succeeds with the target's", async (t) => {
  const { clock, target, sender, outcome } = await sendFinalPass()
  const upgraded = Buffer.from(`${UPGRADED}\r\n`)
  t.deepEqual(target.take(), Buffer.concat([upgraded, frame(4, HEADER), frame(1, 'files')]))
  sender.exit()
  await clock.settle()
  t.deepEqual([sender.input, target.take(), outcome.state], ['f', frame(8), 'running'])
  target.send(frame(8))
  t.is(await outcome.settled, 'done')
  t.true(target.connection.destroyed)
})

test('a send fails if the target closes or falls silent without its end frame', async (t) => {
  const closed = await sendFinalPass()
  closed.sender.exit()
  await closed.clock.settle()
  closed.target.close()
  t.is(await closed.outcome.settled, LOST)
  const silent = await sendFinalPass()
  silent.sender.exit()
  await silent.clock.advance(15_000)
  t.is(silent.outcome.state, LOST)
})

test('if the sender fails, no end frame is sent, and the connection stays open until the attempt ends', async (t) => {
  const { move, target, sender, outcome } = await sendFinalPass()
  target.take()
  sender.exit(new Error('cannot read a file'))
  t.is(await outcome.settled, 'cannot read a file')
  t.deepEqual([target.take().length, target.connection.destroyed], [0, false])
  move.abort()
  t.true(target.connection.destroyed)
})

/** Starts a receive from a source on loopback that sends `response`, up to the request for the first pass. */
async function startReceive(t: ExecutionContext, response: Buffer | string) {
  const [clock, receiver, move] = [new FakeClock(), fakeProcess(), new AbortController()]
  const listener = createServer(sourceIdentity).listen(0, '127.0.0.1')
  t.teardown(() => {
    move.abort()
    listener.close()
  })
  await once(listener, 'listening')
  const modules = {
    clock,
    server: { onUpgrade() {} },
    tool: { start: () => receiver },
    copies: { allocatedBytes: () => 0, freeBytes: () => 2 ** 40 },
    swarm: () => ({ identity }),
  }
  const sourcePort = (listener.address() as AddressInfo).port
  const job: ReceiveJob = {
    volume: Volume.create({
      home: 'w1',
      homeHostname: 'w1',
      move: VolumeMove.create({ copyId: 'copy', sourceAddress: '127.0.0.1', sourcePort }),
    }),
    sizeBytes: 0,
    directory: async () => tmpdir(),
    onProgress() {},
    onCaughtUp() {},
    switching: new Promise(() => {}),
  }
  const transport = new PeerVolumeTransport(modules as unknown as PeerVolumeTransportModules)
  const outcome = follow(transport.receive(job, move.signal))
  const [socket] = (await once(listener, 'secureConnection')) as [TLSSocket]
  t.regex(String(await once(socket, 'data')), /^GET \/volumes\/copy .*upgrade: shoal-volume\/1/s)
  let received = Buffer.alloc(0)
  socket.on('error', () => {}).on('data', (chunk: Buffer) => (received = Buffer.concat([received, chunk])))
  socket.write(response)
  receiver.stdout.write('#E\n')
  const hasReceived = (...parts: (Buffer | string)[]) =>
    until('the source has these bytes', async () => received.equals(Buffer.concat(parts.map((p) => Buffer.from(p)))))
  await until('a pass is requested', async () => received.includes('p'))
  return { clock, socket, receiver, outcome, hasReceived }
}

/** With a header that this release does not read. */
const PRESENT_RESPONSE = Buffer.concat([Buffer.from(`${UPGRADED}shoal-frames: 1\r\n\r\n`), frame(4, HEADER)])
const truncated = (): Error => new ShoalError('internal', 'layerTool', 'truncated', { errno: 'EPIPE' })

test("the target sends its end frame when it has the source's and has verified the copy", async (t) => {
  const { socket, receiver, outcome, hasReceived } = await startReceive(t, PRESENT_RESPONSE)
  socket.write(Buffer.concat([frame(1, 'files'), frame(8)]))
  await once(receiver.stdin, 'end')
  await hasReceived(frame(1, '#E\n'), frame(1, 'p'))
  receiver.exit()
  await hasReceived(frame(1, '#E\n'), frame(1, 'p'), frame(8))
  socket.destroy()
  t.deepEqual([await outcome.settled, receiver.input], ['done', 'files'])
})

test('a receive fails if the source closes without its end frame, even with a verified copy, or falls silent', async (t) => {
  const closed = await startReceive(t, PRESENT_RESPONSE)
  closed.receiver.exit()
  closed.socket.end()
  t.is(await closed.outcome.settled, 'lost the connection to w1')
  const silent = await startReceive(t, PRESENT_RESPONSE)
  await silent.clock.advance(15_000)
  t.true(silent.receiver.stdin.writableEnded)
  silent.receiver.exit(truncated())
  t.is(await silent.outcome.settled, 'lost the connection to w1')
})
