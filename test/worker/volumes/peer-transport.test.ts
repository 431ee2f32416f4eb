// How the source of a move judges a closed connection.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { tmpdir } from 'node:os'
import { Duplex, PassThrough } from 'node:stream'
import test from 'ava'
import { Volume, VolumeMove } from '#proto'
import { SENDER_EXIT_MS } from '../../../src/worker/volumes/options.js'
import { MOVE_PROTOCOL } from '../../../src/worker/volumes/peer-connection.js'
import { PeerVolumeTransport, type PeerVolumeTransportModules } from '../../../src/worker/volumes/peer-transport.js'
import type { SendJob } from '../../../src/worker/volumes/transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const LOST = 'lost the connection to the target'

/** Starts a send whose target closes the connection after one request, while the sender still runs. */
async function closeAfter(request: 'p' | 'f') {
  const clock = new FakeClock()
  const connection = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() })
  const stdin = new PassThrough()
  const sender = { stdin, stdout: new PassThrough(), done: once(stdin, 'exit'), kill: async () => {} }
  const upgrade = { url: '/volumes/copy', headers: { upgrade: MOVE_PROTOCOL } } as IncomingMessage
  let connect = () => {}
  const server: PeerVolumeTransportModules['server'] = {
    listen: async () => 1,
    onUpgrade(listener) {
      connect = () => listener(upgrade, connection, 'w2')
    },
  }
  const modules = {
    clock,
    server,
    tool: { start: () => sender },
    copies: { allocatedBytes: () => 0 },
    swarm: () => ({}),
  }
  const transport = new PeerVolumeTransport(modules as unknown as PeerVolumeTransportModules)
  const job: SendJob = {
    volume: Volume.create({ move: VolumeMove.create({ copyId: 'copy', target: 'w2' }) }),
    record: { name: 'data', mountpoint: tmpdir() } as SendJob['record'],
    excludedMembers: [],
    onListening: connect,
    seal: async () => {},
  }
  const move = new AbortController()
  const result = transport.send(job, move.signal).then(
    () => 'sent',
    (e: Error) => e.message,
  )
  connection.push(request)
  await once(stdin, 'data')
  connection.push(null)
  await once(connection, 'close')
  return { clock, move, result, exit: () => stdin.emit('exit') }
}

test('a target that closes after the final pass, before the sender has exited, does not fail the attempt', async (t) => {
  const { clock, exit, result } = await closeAfter('f')
  await clock.advance(SENDER_EXIT_MS - 1)
  exit()
  t.is(await result, 'sent')
})

test('a send fails if its sender then does not finish, or the move ends', async (t) => {
  const blocked = await closeAfter('f')
  await blocked.clock.advance(SENDER_EXIT_MS)
  t.is(await blocked.result, LOST)
  const ended = await closeAfter('f')
  ended.move.abort()
  t.is(await ended.result, LOST)
})

test('before the final pass, a closed connection fails the send at once', async (t) => {
  t.is(await (await closeAfter('p')).result, LOST)
})
