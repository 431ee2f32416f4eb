import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { CAConfig, ClusterSpec, Node, NodeRole, NodeState, NodeStatus, SessionInfo } from '#proto'
import type { SwarmInitRequest } from '../../src/api/index.js'
import { nullLogger, seededRng, systemClock, unavailable } from '../../src/common/index.js'
import { createRoot, newSigningRequest, signLeaf } from '../../src/manager/ca/certificates.js'
import { readIdentity } from '../../src/manager/ca/identity.js'
import type { Manager, ManagerOptions, NodeIdentity } from '../../src/manager/index.js'
import { ClusterNode, type ClusterNodeModules } from '../../src/node/cluster-node.js'
import { NodeStateStore } from '../../src/node/node-state-store.js'
import type { AgentModules } from '../../src/worker/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { until } from '../support/until.js'

const REQUEST: SwarmInitRequest = {
  listenAddress: '127.0.0.1:2377',
  advertiseAddress: '127.0.0.1',
  dataPathAddress: '',
  dataPathPort: 4789,
  defaultAddressPool: [],
  subnetSize: 24,
  forceNewCluster: false,
  availability: 0,
  spec: ClusterSpec.create(),
}

const DAY_MS = 24 * 3_600_000

/** For node n1, from `nowMs` on for 90 days. */
async function issued(
  root: Awaited<ReturnType<typeof createRoot>>,
  nowMs: number,
  role: NodeIdentity['role'] = 'worker',
): Promise<NodeIdentity> {
  const { csr, key } = await newSigningRequest()
  const about = { nodeId: 'n1', clusterId: 'c1', role, nowMs, expiryMs: 90 * DAY_MS }
  return readIdentity({ key, cert: await signLeaf(root, csr, about), ca: root.cert })
}

const session = (state: NodeState): SessionInfo =>
  SessionInfo.create({ node: Node.create({ status: NodeStatus.create({ state }) }) })

/** A manager whose start waits for others until it is stopped. */
class WaitingManager {
  readonly isStarted = false
  stops = 0
  #giveUp = (_: Error): void => {}
  #begins = (): void => {}
  readonly begun = new Promise<void>((resolve) => {
    this.#begins = resolve
  })

  onRemoved(): void {}
  onFailed(): void {}
  status(): never {
    throw unavailable('starting', 'starting')
  }
  start(): Promise<void> {
    this.#begins()
    return new Promise((_, reject) => {
      this.#giveUp = reject
    })
  }
  async stop(): Promise<void> {
    this.stops++
    this.#giveUp(unavailable('stopping', 'this manager stops'))
  }
}

/** A node that makes a swarm and gets no further than its manager's start. */
async function waitingNode(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const manager = new WaitingManager()
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: systemClock,
    rng: seededRng(1),
    logger: nullLogger,
    ca: {
      createRoot: async () => ({}),
      issueFirst: async () => ({
        nodeId: 'n1',
        role: 'manager',
        validFromMs: 0,
        expiresAtMs: Number.POSITIVE_INFINITY,
      }),
    },
    disconnect: async () => {},
    networks: { hostRoutes: async () => [], clusterLeft: async () => {} },
    createManager: () => manager as unknown as Manager,
  } as unknown as ClusterNodeModules)
  const init = node.init(REQUEST)
  // Looked at later, or never.
  init.catch(() => {})
  await manager.begun
  return { node, manager, init }
}

test('a node whose manager is starting controls nothing yet, and can be asked for its state', async (t) => {
  const { node } = await waitingNode(t)
  t.like(node.state(), { nodeId: 'n1', controlAvailable: false, localNodeState: 'pending', remoteManagers: [] })
})

test('a daemon that stops does not wait for a manager that waits for others', async (t) => {
  const { node, manager, init } = await waitingNode(t)
  await node.stop()
  t.is(manager.stops, 1)
  await t.throwsAsync(init, { message: 'this manager stops' })
})

/** A node whose first `init` has failed on a full disk, on which leaving the swarm's networks fails too. */
async function fullNode(t: ExecutionContext) {
  const top = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(top, { recursive: true, force: true }))
  const dir = join(top, 'swarm')
  const disk = { isFull: true }
  const write = async (): Promise<void> => {
    if (disk.isFull) throw new Error('ENOSPC: no space left on device, write')
  }
  const clock = new FakeClock()
  const identity = { ...(await issued(await createRoot(clock.now()), clock.now())), role: 'manager' }
  const start = async (): Promise<void> => {
    mkdirSync(join(dir, 'raft'), { recursive: true })
    await write()
    throw new Error('the manager has started')
  }
  const create = (): ClusterNode =>
    new ClusterNode({ dir, scratchDir: top, defaultAdvertiseAddr: '', tickMs: 100 }, {
      clock,
      rng: seededRng(1),
      logger: nullLogger,
      ca: { createRoot: async () => ({}), issueFirst: async () => identity },
      disconnect: async () => {},
      networks: { hostRoutes: async () => [], clusterLeft: write },
      createManager: () => ({ onRemoved() {}, onFailed() {}, start, stop: async () => {} }),
    } as unknown as ClusterNodeModules)
  const node = create()
  await t.throwsAsync(node.init(REQUEST), { message: /^ENOSPC/ })
  t.like(node.state(), { localNodeState: 'inactive', nodeId: '' })
  return { node, create, dir, disk, clock }
}

test('a node that could not remove the state of a failed init is in no swarm, and removes it before the next', async (t) => {
  const { node, disk } = await fullNode(t)
  await t.throwsAsync(node.init(REQUEST), { message: /state of its previous one is not removed yet.*ENOSPC/ })
  disk.isFull = false
  await t.throwsAsync(node.init(REQUEST), { message: 'the manager has started' })
})

test('a daemon starts although it cannot remove leftover state, and removes it once there is space', async (t) => {
  const { node, create, dir, disk, clock } = await fullNode(t)
  await node.stop()
  const next = create()
  await next.start()
  t.true(existsSync(dir))
  disk.isFull = false
  await clock.advance(10_000)
  await until('the state is removed', () => !existsSync(dir))
  await next.stop()
})

test('a node that cannot resume its membership on a full disk does so once there is space', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const clock = new FakeClock()
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  const identity = await issued(await createRoot(clock.now()), clock.now(), 'worker')
  await new NodeStateStore(dir).save({ ...place, remoteManagers: [], autolock: false }, identity)
  let isFull = true
  const clusterJoined = async (): Promise<void> => {
    if (isFull) throw new Error('ENOSPC: no space left on device, write')
  }
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock,
    rng: seededRng(1),
    logger: nullLogger,
    networks: { clusterJoined, hasWireGuard: async () => false },
    createAgent: () => ({ start: async () => {}, stop: async () => {}, updateDescription() {} }),
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  t.like(node.state(), { localNodeState: 'error', error: 'ENOSPC: no space left on device, write' })
  isFull = false
  await clock.advance(10_000)
  await until('the node is active', () => node.state().localNodeState === 'active')
  t.is(node.state().error, '')
})

test('a swarm is made when the cluster has its first node as ready, not when that is connected', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  let onSession: AgentModules['onSession'] = () => {}
  let starts = (): void => {}
  let looks = 0
  const hasAgent = new Promise<void>((resolve) => {
    starts = resolve
  })
  const root = await createRoot(systemClock.now())
  const identity = { ...(await issued(root, systemClock.now())), role: 'manager' }
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: {
      ...systemClock,
      sleep(ms: number, signal?: AbortSignal) {
        looks++
        return systemClock.sleep(ms, signal)
      },
    },
    rng: seededRng(1),
    logger: nullLogger,
    ca: { createRoot: async () => ({}), issueFirst: async () => identity },
    networks: { hostRoutes: async () => [], clusterJoined: async () => {} },
    createManager: () => ({ onRemoved() {}, onFailed() {}, start: async () => {}, status: () => ({ members: [] }) }),
    createAgent(_: unknown, m: AgentModules) {
      onSession = m.onSession
      return { connected: true, start: async () => starts() }
    },
  } as unknown as ClusterNodeModules)
  let made = ''
  const init = node.init(REQUEST).then((id) => {
    made = id
  })
  await hasAgent
  const says = (state: NodeState): void => onSession(session(state))
  says(NodeState.NODE_UNKNOWN)
  const before = looks
  await until('it has looked at that', () => looks > before + 1)
  t.is(made, '')
  says(NodeState.NODE_READY)
  await init
  t.is(made, 'n1')
})

test('a node whose certificate expired reports it, and rejoins under its old id with a token', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const later = systemClock.now() + 100 * DAY_MS
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  const state = { ...place, remoteManagers: [{ nodeId: 'm1', address: '10.0.0.1:2377' }], autolock: false }
  await new NodeStateStore(dir).save(state, await issued(root, systemClock.now()))

  const asked: unknown[] = []
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: { ...systemClock, now: () => later },
    rng: seededRng(1),
    logger: nullLogger,
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    createAgent: (_: unknown, { onSession }: AgentModules) => {
      const start = async (): Promise<void> => onSession(session(NodeState.NODE_READY))
      return { connected: true, start, stop: async () => {}, reconnect: () => {} }
    },
    ca: {
      join: async (how: { previous?: { nodeId: string } }) => {
        asked.push(how.previous?.nodeId)
        return issued(root, later)
      },
    },
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  t.is(node.state().localNodeState, 'error')
  t.regex(node.state().error, /^the certificate of this node expired on 20.*docker swarm join --token/)

  await node.join({
    ...{ listenAddress: '0.0.0.0:2377', advertiseAddress: '', dataPathAddress: '' },
    ...{ remoteAddresses: ['10.0.0.2'], token: 'SWMTKN-1', availability: 0 },
  })
  t.deepEqual(asked, ['n1'])
  t.like(node.state(), { nodeId: 'n1', localNodeState: 'active', error: '' })
  const kept = await new NodeStateStore(dir).load()
  t.true(kept!.identity.expiresAtMs > later)
  t.is(kept!.state.remoteManagers[0]!.address, '10.0.0.2:2377')
})

test('a node whose certificate expired rejoins by itself once a recovered manager admits it', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const later = systemClock.now() + 100 * DAY_MS
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '10.0.0.9:2377', dataPathAddress: '127.0.0.1' }
  const remoteManagers = ['10.0.0.1:2377', '10.0.0.2:2377'].map((address, i) => ({ nodeId: `m${i}`, address }))
  await new NodeStateStore(dir).save(
    { ...place, remoteManagers, autolock: false },
    await issued(root, systemClock.now()),
  )
  const asked: (readonly string[])[] = []
  let fails = async (): Promise<void> => {}
  let reconnects = 0
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: { ...systemClock, now: () => later },
    rng: seededRng(1),
    logger: nullLogger,
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    createAgent: (_: unknown, m: AgentModules) => {
      fails = async () => m.onFailure!('10.0.0.1:2377')
      return { connected: true, start: async () => {}, stop: async () => {}, reconnect: () => void reconnects++ }
    },
    ca: {
      timeOf: async () => null,
      readmit: async ({ remotes }: { remotes: readonly string[] }) => {
        asked.push(remotes)
        if (asked.length === 1) throw unavailable('silence', 'nobody is there')
        return { identity: await issued(root, later), remote: remotes[1] }
      },
    },
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  await fails()
  t.is(node.state().localNodeState, 'error')
  await until('it has connected again', async () => {
    await fails()
    return reconnects > 0
  })
  t.is((await new NodeStateStore(dir).load())!.state.remoteManagers[0]!.address, '10.0.0.2:2377')
  t.deepEqual(asked.slice(0, 2), [remoteManagers.map((m) => m.address), remoteManagers.map((m) => m.address)])
  t.is(node.state().error, '')
})

test('a key that is to be sealed lies sealed on the disk, whoever writes it, until it is not to be', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-node-state-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const { csr, key } = await newSigningRequest()
  const root = await createRoot(systemClock.now())
  const about = { nodeId: 'n1', clusterId: 'c1', nowMs: systemClock.now(), expiryMs: DAY_MS }
  const cert = await signLeaf(root, csr, { ...about, role: 'manager' })
  const identity = readIdentity({ key, cert, ca: root.cert })
  const place = { listenAddress: '', advertiseAddress: '', dataPathAddress: '', remoteManagers: [], autolock: true }
  const isSealed = async (): Promise<boolean> =>
    (await new NodeStateStore(dir).load())!.identity.key.startsWith('-----BEGIN ENCRYPTED')
  const secret = new Uint8Array(32).fill(7)

  const store = new NodeStateStore(dir)
  await store.sealWith(secret)
  await store.save(place, identity)
  t.true(await isSealed())
  await store.sealWith(null)
  t.false(await isSealed())
  await store.sealWith(secret)
  t.true(await isSealed())

  const later = new NodeStateStore(dir)
  later.setDecryptedKey(key, secret)
  await later.saveIdentity(identity)
  t.true(await isSealed(), 'a renewal does not break the seal')
  await later.sealWith(null)
  t.is((await new NodeStateStore(dir).load())!.identity.key, key)
})

test('the only manager, off until its certificate expired, issues itself a new one', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const later = systemClock.now() + 100 * DAY_MS
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  await new NodeStateStore(dir).save(
    { ...place, remoteManagers: [], autolock: false },
    await issued(root, systemClock.now(), 'manager'),
  )
  let tell = (_: NodeIdentity): void => {}
  const told = new Promise<NodeIdentity>((resolve) => {
    tell = resolve
  })
  const manager = {
    ...{ onRemoved() {}, onFailed() {}, start: async () => {}, stop: async () => {}, status: () => ({ members: [] }) },
    renewAlone: () => issued(root, later, 'manager'),
    setIdentity: (identity: NodeIdentity) => tell(identity),
  }
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: { ...systemClock, now: () => later },
    rng: seededRng(1),
    logger: nullLogger,
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    createManager: () => manager,
    createAgent: () => ({ connected: true, start: async () => {}, stop: async () => {}, reconnect: () => {} }),
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  t.true((await told).expiresAtMs > later)
  t.is(node.state().error, '')
  t.true((await new NodeStateStore(dir).load())!.identity.expiresAtMs > later)
})

/** A node of a cluster since today, at a host whose clock says `nowMs`, with a manager at the right time. */
async function misdatedNode(t: ExecutionContext, role: NodeIdentity['role'], from: number, nowMs: () => number) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  const remoteManagers = [{ nodeId: 'm1', address: '10.0.0.1:2377' }]
  await new NodeStateStore(dir).save({ ...place, remoteManagers, autolock: false }, await issued(root, from, role))
  const agent = { connected: false, start: async () => {}, stop: async () => {}, reconnect: () => {} }
  let modules = {} as AgentModules
  const logged: string[] = []
  let tell = (_: NodeIdentity): void => {}
  const renewed = new Promise<NodeIdentity>((resolve) => {
    tell = resolve
  })
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: { ...systemClock, now: nowMs },
    rng: seededRng(1),
    logger: {
      ...nullLogger,
      child: () => nullLogger,
      error: (_: string, f: { error: string }) => logged.push(f.error),
    },
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    ca: { timeOf: async (address: string) => ({ address, nowMs: systemClock.now() }) },
    createManager: () => ({
      ...{
        onRemoved() {},
        onFailed() {},
        start: async () => {},
        stop: async () => {},
        status: () => ({ members: [] }),
      },
      renewAlone: () => issued(root, nowMs(), 'manager'),
      setIdentity: tell,
    }),
    createAgent: (_: unknown, m: AgentModules) => {
      modules = m
      return agent
    },
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  return { node, agent, logged, renewed, fails: () => modules.onFailure!('10.0.0.1:2377'), modules: () => modules }
}

test('a node whose clock is years off names the clock, and is well again once that is set', async (t) => {
  for (const years of [-8, 14]) {
    let off = years * 365 * DAY_MS
    const { node, agent, logged, fails, modules } = await misdatedNode(
      t,
      'worker',
      systemClock.now(),
      () => systemClock.now() + off,
    )
    t.is(node.state().localNodeState, 'error')
    fails()
    await until('the clock is named', () => logged.length >= 2)
    const year = new Date(systemClock.now() + off).getUTCFullYear()
    const message = new RegExp(
      `^this host's clock says ${year}-.* manager at 10\\.0\\.0\\.1:2377 .*timedatectl set-ntp true`,
    )
    t.regex(node.state().error, message)
    t.notRegex(node.state().error, /leave/)
    t.regex(logged[1]!, message)
    off = 0
    t.is(node.state().error, '', 'nobody has to tell the daemon')
    t.true(node.state().isDisconnected)
    agent.connected = true
    modules().onSession(session(NodeState.NODE_READY))
    t.like(node.state(), { localNodeState: 'active', error: '', isDisconnected: undefined })
  }
})

test('a manager alone that certified itself while its clock was ahead does so again when that is set', async (t) => {
  const { node, renewed, fails } = await misdatedNode(t, 'manager', systemClock.now() + 3650 * DAY_MS, systemClock.now)
  t.regex(node.state().error, /valid from 20.* only/)
  fails()
  t.true((await renewed).validFromMs < systemClock.now())
  t.is(node.state().error, '')
})

test('a node whose address changed goes on under the new one; where that does not work, under the old one', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  const state = { ...place, remoteManagers: [], autolock: false }
  await new NodeStateStore(dir).save(state, await issued(root, systemClock.now(), 'manager'))
  const started: string[] = []
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    ...{ clock: systemClock, rng: seededRng(1), logger: nullLogger },
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    createManager: ({ advertiseAddress }: ManagerOptions) => ({
      ...{ onRemoved() {}, onFailed() {}, stop: async () => {}, status: () => ({ members: [] }), unlockKeys: () => [] },
      start: async () => {
        started.push(advertiseAddress)
        if (advertiseAddress.startsWith('127.0.0.9')) throw unavailable('noAddress', 'cannot listen there')
      },
    }),
    createAgent: () => ({ connected: true, start: async () => {}, stop: async () => {} }),
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  const move = (advertiseAddress: string): Promise<void> =>
    node.move({ advertiseAddress, listenAddress: '', dataPathAddress: '', managers: [] })
  await move('127.0.0.2')
  await t.throwsAsync(move('127.0.0.9'), { message: 'cannot listen there' })
  t.deepEqual(started, ['127.0.0.1:2377', '127.0.0.2:2377', '127.0.0.9:2377', '127.0.0.2:2377'])
  t.like((await new NodeStateStore(dir).load())!.state, {
    advertiseAddress: '127.0.0.2:2377',
    dataPathAddress: '127.0.0.2',
  })
})

test('--force-new-cluster keeps a separate data path address, and a wrong address leaves the manager as it was', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const root = await createRoot(systemClock.now())
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.5' }
  const state = { ...place, remoteManagers: [], autolock: false }
  await new NodeStateStore(dir).save(state, await issued(root, systemClock.now(), 'manager'))
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    ...{ clock: systemClock, rng: seededRng(1), logger: nullLogger },
    networks: { clusterJoined: async () => {}, hasWireGuard: async () => false },
    createManager: ({ listenAddress }: ManagerOptions) => ({
      ...{ onRemoved() {}, onFailed() {}, stop: async () => {}, status: () => ({ members: [] }), unlockKeys: () => [] },
      isStarted: true,
      start: async () => {
        if (listenAddress.startsWith('127.0.0.9')) throw unavailable('noAddress', 'cannot listen there')
      },
    }),
    createAgent: () => ({ connected: true, start: async () => {}, stop: async () => {} }),
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  await node.start()
  const force = (listenAddress: string) => node.init({ ...REQUEST, listenAddress, forceNewCluster: true })
  await t.throwsAsync(force('127.0.0.9'), { message: 'cannot listen there' })
  t.true(node.state().controlAvailable)
  t.like((await new NodeStateStore(dir).load())!.state, place)
  await force('')
  t.like((await new NodeStateStore(dir).load())!.state, place)
})

test('--force-new-cluster on a copy of the state advertises the address of the new host', async (t) => {
  const recover = async (present: string, { defaultAdvertiseAddr = '', advertiseAddress = '' } = {}) => {
    const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
    t.teardown(() => rmSync(dir, { recursive: true, force: true }))
    const place = { listenAddress: '10.0.0.1:2400', advertiseAddress: '10.0.0.1:2400', dataPathAddress: '10.0.0.1' }
    const interfaces = { '10.0.0.1': { dev: 'eth0', prefix: 24, others: [] } }
    const identity = await issued(await createRoot(systemClock.now()), systemClock.now(), 'manager')
    await new NodeStateStore(dir).save({ ...place, interfaces, remoteManagers: [], autolock: false }, identity)
    const [dev, address] = present.split(' ')
    const hostAddresses = async () => [{ dev, address, prefix: 24 }]
    const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr, tickMs: 100 }, {
      ...{ clock: new FakeClock(systemClock.now()), rng: seededRng(1), logger: nullLogger },
      networks: { clusterJoined: async () => {}, hasWireGuard: async () => false, hostAddresses },
      createManager: () => ({
        ...{ onRemoved() {}, onFailed() {}, start: async () => {}, stop: async () => {} },
        ...{ isStarted: true, status: () => ({ members: [] }), unlockKeys: () => [] },
      }),
      createAgent: () => ({ connected: true, start: async () => {}, stop: async () => {} }),
    } as unknown as ClusterNodeModules)
    t.teardown(() => node.stop())
    await node.start()
    await node.init({ ...REQUEST, listenAddress: '', advertiseAddress, forceNewCluster: true })
    const { state } = (await new NodeStateStore(dir).load())!
    return [state.listenAddress, state.advertiseAddress, state.dataPathAddress, state.addressChangedMs !== undefined]
  }
  t.deepEqual(await recover('eth0 10.0.0.1'), ['10.0.0.1:2400', '10.0.0.1:2400', '10.0.0.1', false])
  t.deepEqual(await recover('eth0 10.0.0.3'), ['10.0.0.3:2400', '10.0.0.3:2400', '10.0.0.3', true])
  // With another interface, the address is chosen as for a new swarm.
  const renamed = await recover('ens3 10.0.0.3', { defaultAdvertiseAddr: '10.0.0.3' })
  t.deepEqual(renamed, ['0.0.0.0:2400', '10.0.0.3:2400', '10.0.0.3', true])
  await t.throwsAsync(recover('ens3 203.0.113.3', { defaultAdvertiseAddr: '203.0.113.3' }), {
    message: /private address 10\.0\.0\.1, .* 203\.0\.113\.3 is public: .*--advertise-addr/,
  })
  t.is((await recover('ens3 203.0.113.3', { advertiseAddress: '203.0.113.3' }))[1], '203.0.113.3:2400')
})

/** A stored member, whose sessions say that it is a manager. It is not started yet. */
async function promotedNode(
  t: ExecutionContext,
  role: NodeIdentity['role'],
  createManager: (clock: FakeClock) => object,
) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const clock = new FakeClock()
  const root = await createRoot(clock.now())
  const place = { listenAddress: '0.0.0.0:2377', advertiseAddress: '127.0.0.1:2377', dataPathAddress: '127.0.0.1' }
  const remoteManagers = [{ nodeId: 'm1', address: '10.0.0.1:2377' }]
  await new NodeStateStore(dir).save(
    { ...place, remoteManagers, autolock: false },
    await issued(root, clock.now(), role),
  )
  const nothing = async (): Promise<void> => {}
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    ...{ clock, rng: seededRng(1), logger: nullLogger, disconnect: nothing },
    networks: { clusterJoined: nothing, clusterLeft: nothing },
    ca: { renew: () => issued(root, clock.now(), 'manager') },
    createManager: () => createManager(clock),
    createAgent: (_: unknown, { onSession }: AgentModules) => ({
      ...{ connected: true, stop: nothing, leave: nothing, reconnect: nothing },
      start: async () => onSession(SessionInfo.create({ node: Node.create({ role: NodeRole.MANAGER }) })),
    }),
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  return { node, clock }
}

for (const message of ['ENOSPC: no space left on device', 'EMFILE: too many open files'])
  test(`a manager whose start fails after 4 s is started again: ${message}`, async (t) => {
    let starts = 0
    const { node, clock } = await promotedNode(t, 'manager', (clock) => ({
      ...{ onRemoved() {}, onFailed() {}, stop: async () => {}, status: () => ({ members: [] }) },
      isStarted: ++starts > 2,
      async start() {
        if (starts > 2) return
        await clock.sleep(4000)
        throw new Error(message)
      },
    }))
    void node.start()
    await until('the manager runs', async () => {
      await clock.advance(1000)
      return node.state().controlAvailable && node.state().localNodeState === 'active'
    })
    t.deepEqual([starts, node.state().error], [3, ''])
  })

test('leave cancels a promotion that waits for the other managers', async (t) => {
  const manager = new WaitingManager()
  const { node } = await promotedNode(t, 'worker', () => manager)
  await node.start()
  await manager.begun
  await node.leave(false)
  t.deepEqual([manager.stops, node.state().localNodeState], [1, 'inactive'])
})

test('once a promoted node has joined Raft, leave needs --force, and its refusal cancels nothing', async (t) => {
  const manager = new WaitingManager()
  Object.assign(manager, { isStarted: true, status: () => ({ members: [] }), unlockKeys: () => [] })
  const { node } = await promotedNode(t, 'worker', () => manager)
  await node.start()
  await manager.begun
  await t.throwsAsync(node.leave(false), { code: 'managerLeaves' })
  t.is(manager.stops, 0)
  await node.leave(true)
  t.is(node.state().localNodeState, 'inactive')
})

test('init refuses settings that its leader could not store or use, and stays outside a swarm', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-cluster-node-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
    clock: systemClock,
    rng: seededRng(1),
    logger: nullLogger,
    networks: { hostRoutes: async () => [], clusterLeft: async () => {} },
  } as unknown as ClusterNodeModules)
  t.teardown(() => node.stop())
  for (const [change, message] of [
    [{ spec: ClusterSpec.create({ ca: CAConfig.create({ nodeCertExpiry: 60e9 }) }) }, /minimum certificate expiry/],
    [{ spec: ClusterSpec.create({ rebootSchedule: 'sundays' }) }, /sundays/],
    [{ defaultAddressPool: ['10.1.0.0/28'] }, /10.1.0.0\/28" has no subnet of \/24/],
    [{ defaultAddressPool: ['lan'] }, /lan" has no subnet/],
    [{ subnetSize: 33 }, /\/33 have no addresses/],
  ] as const) {
    await t.throwsAsync(node.init({ ...REQUEST, ...change }), { message })
    t.is(node.state().localNodeState, 'inactive')
  }
})
