import test from 'ava'
import { Node, NodeState, NodeStatus, TunnelEndpoint } from '#proto'
import { conflict } from '../../../src/common/index.js'
import { TunnelBroker, type TunnelBrokerModules } from '../../../src/manager/node-proxy/tunnel-broker.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

test('a node that changes its manager is waited for, one that is down is not', async (t) => {
  const clock = new FakeClock()
  const { store } = leadingStore(clock)
  const is = (state: NodeState) => Node.create({ id: 'n1', status: NodeStatus.create({ state }) })
  await store.update((tx) => tx.create('node', is(NodeState.NODE_READY)))
  let isBack = false
  const broker = new TunnelBroker({
    ...{ store, clock, managerOf: () => null },
    link: { leading: true, read: (here: () => unknown) => here() },
    dispatcher: {
      holds: () => isBack,
      call() {
        throw conflict('called', 'the node was called')
      },
    },
  } as unknown as TunnelBrokerModules)
  const open = (gone = new AbortController().signal) =>
    broker
      .openWithRetry('n1', TunnelEndpoint.ENDPOINT_TASKS, 'm1', gone)
      .catch((e: { code?: string }) => e.code ?? String(e))

  const opened = open()
  await clock.advance(1_000)
  isBack = true
  await clock.advance(1_000)
  t.is(await opened, 'called')

  isBack = false
  const left = open(AbortSignal.abort(conflict('left', 'the client has left')))
  await clock.advance(1)
  t.is(await left, 'left')
  await store.update((tx) => tx.update('node', { ...tx.get('node', 'n1')!, status: is(NodeState.NODE_DOWN).status }))
  t.is(await open(), 'nodeDown')
})

test('a request that is lost with its session is sent again', async (t) => {
  const clock = new FakeClock()
  const { store } = leadingStore(clock)
  await store.update((tx) => tx.create('node', Node.create({ id: 'n1' })))
  const session = { ended: false }
  const call = () => {
    if (session.ended) throw conflict('called', 'the node was called in its next session')
    return session
  }
  const modules = { store, clock, dispatcher: { holds: () => true, call } }
  const opened = new TunnelBroker(modules as unknown as TunnelBrokerModules)
    .openWithRetry('n1', TunnelEndpoint.ENDPOINT_TASKS, 'm1', new AbortController().signal)
    .catch((e: { code: string }) => e.code)
  session.ended = true
  for (let second = 0; second < 11; second++) await clock.advance(1_000)
  t.is(await opened, 'called')
})

test('a caller stops waiting for a manager that does not answer', async (t) => {
  const clock = new FakeClock()
  const { store } = leadingStore(clock)
  await store.update((tx) => tx.create('node', Node.create({ id: 'n1' })))
  const modules = { store, clock, dispatcher: { holds: () => false }, link: { read: () => new Promise(() => {}) } }
  const abort = new AbortController()
  const broker = new TunnelBroker(modules as unknown as TunnelBrokerModules)
  const opened = broker.openWithRetry('n1', TunnelEndpoint.ENDPOINT_TASKS, 'm1', abort.signal)
  abort.abort(conflict('timeout', 'the time is up'))
  await t.throwsAsync(opened, { code: 'timeout' })
})
