// Backups and logs between this release and 0.5.0, whose bytes are written out here. test/worker/volumes has moves and standbys.
import test from 'ava'
import {
  BackupOperation,
  BackupOperationStatus,
  BackupProgress,
  BackupRepository,
  BackupResult,
  LogCall,
  LogReply,
  Node,
  NodeDescription,
  NodeState,
  NodeStatus,
} from '#proto'
import { nullLogger } from '../../src/common/log.js'
import { callNode } from '../../src/manager/backups/node-client.js'
import { NodeClient } from '../../src/manager/log-retention/node-client.js'
import type { Store } from '../../src/manager/store/index.js'
import { NodeBackups } from '../../src/worker/index.js'
import { LogSession } from '../../src/worker/logs/log-session.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { frame, ScriptedPeer, withLength } from '../support/scripted-peer.js'

const message = (payload: Uint8Array | string = ''): Buffer => withLength([], payload)
const NOTHING = Buffer.alloc(0)

const FORMATS = [
  { name: 'an older', features: [], request: message, data: message, end: message, heartbeat: null },
  {
    name: 'a present',
    features: ['frames'],
    request: (payload: Uint8Array) => frame(255, payload),
    data: (payload: Uint8Array) => frame(1, payload),
    end: (payload: Uint8Array) => frame(8, payload),
    heartbeat: frame(7),
  },
]

function storeWith(features: string[]): Store {
  const status = NodeStatus.create({ state: NodeState.NODE_READY })
  const node = Node.create({ id: 'w1', status, description: NodeDescription.create({ features }) })
  return { view: () => ({ get: () => node }) } as unknown as Store
}

const statusOf = (fields: Partial<BackupOperationStatus>): Uint8Array =>
  BackupOperationStatus.encode(BackupOperationStatus.create(fields))

for (const { name, features, request, data, end, heartbeat } of FORMATS) {
  test(`the leader follows a backup on ${name} node, and connects again if that falls silent or closes before its result`, async (t) => {
    const clock = new FakeClock()
    const tunnels: ScriptedPeer[] = []
    const connect = async () => tunnels[tunnels.push(new ScriptedPeer()) - 1]!.connection
    const operation = BackupOperation.create({ id: 'run' })
    const steps: string[] = []
    const result = callNode(
      { clock, store: storeWith(features), connect },
      {
        nodeId: 'w1',
        operation: () => operation,
        signal: new AbortController().signal,
        onProgress: ({ step }) => steps.push(step),
      },
    )
    const progress = data(statusOf({ progress: BackupProgress.create({ step: 'Copying' }) }))
    await clock.advance(29_999)
    t.deepEqual(tunnels[0]!.take(), request(BackupOperation.encode(operation)))
    t.false(tunnels[0]!.connection.destroyed)
    await clock.advance(10_000)
    tunnels[1]!.send(progress)
    tunnels[1]!.close()
    await clock.advance(10_000)
    tunnels[2]!.send(progress, end(statusOf({ result: BackupResult.create({ isLocal: true }) })))
    t.like(await result, { isLocal: true })
    t.is(steps.filter((step) => step === 'Copying').length, 2)
  })

  test(`a node answers the slowly arriving backup operation of ${name} manager`, async (t) => {
    const [clock, manager] = [new FakeClock(), new ScriptedPeer()]
    const options = { cacheDir: '', stateDir: '', scratchDir: '', env: {} }
    new NodeBackups(options, { clock, logger: nullLogger, engine: {} } as never).accept(manager.connection)
    const operation = BackupOperation.create({ id: 'run', cancel: true, repository: BackupRepository.create() })
    const bytes = request(BackupOperation.encode(operation))
    manager.send(bytes.subarray(0, 2))
    await clock.advance(5000)
    t.deepEqual(manager.take(), heartbeat ?? NOTHING)
    manager.send(bytes.subarray(2))
    await clock.advance(60_000)
    t.deepEqual(manager.take(), end(statusOf({ result: BackupResult.create() })))
  })

  test(`a manager calls the logs of ${name} node, and closes the connection when that is silent`, async (t) => {
    const [clock, node] = [new FakeClock(), new ScriptedPeer()]
    const openTunnel = async () => node.connection
    const client = new NodeClient('w1', { clock, store: storeWith(features), logger: nullLogger, openTunnel })
    const reply = client.call({})
    await clock.settle()
    t.deepEqual(node.take(), request(LogCall.encode(LogCall.create({ id: 1 }))))
    node.send(heartbeat ?? message(), data(LogReply.encode(LogReply.create({ id: 1, isEnd: true }))))
    t.like(await reply, { isEnd: true })
    await clock.advance(30_000)
    t.deepEqual(node.take(), heartbeat ?? message())
    await clock.advance(149_999)
    t.false(client.isClosed)
    await clock.advance(1)
    t.true(client.isClosed)
  })

  test(`a node answers the log calls of ${name} manager, and closes the connection when that is silent`, async (t) => {
    const [clock, manager] = [new FakeClock(), new ScriptedPeer()]
    const store = { changed: { on: () => () => {} } }
    const running = new LogSession(manager.connection, { clock, store } as never).run()
    manager.send(request(LogCall.encode(LogCall.create({ id: 5 }))))
    await clock.settle()
    t.deepEqual(manager.take(), data(LogReply.encode(LogReply.create({ id: 5 }))))
    await clock.advance(179_999)
    t.false(manager.connection.destroyed)
    await clock.advance(1)
    t.true(manager.connection.destroyed)
    await running
  })
}
