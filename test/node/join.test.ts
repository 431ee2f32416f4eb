import { AsyncLocalStorage } from 'node:async_hooks'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync, promises, readFileSync } from 'node:fs'
import { mkdtemp, readdir } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { ClusterSpec, Node, NodeRole, NodeState, NodeStatus, SessionInfo } from '#proto'
import type { SwarmInitRequest, SwarmJoinRequest } from '../../src/api/index.js'
import { forbidden, notFound, nullLogger, seededRng, systemClock } from '../../src/common/index.js'
import { writeDurable } from '../../src/common/state-files.js'
import { createRoot, newSigningRequest, signLeaf } from '../../src/manager/ca/certificates.js'
import { readIdentity } from '../../src/manager/ca/identity.js'
import type { Manager, ManagerOptions, NodeIdentity } from '../../src/manager/index.js'
import { ClusterNode, type ClusterNodeModules } from '../../src/node/cluster-node.js'
import { forgetRaftState } from '../../src/raft/index.js'
import type { AgentModules, AgentOptions } from '../../src/worker/index.js'
import { until } from '../support/until.js'

type Role = NodeIdentity['role']

/** One run of the daemon. After `steps` changes of the disk it is dead: nothing that it still does has an effect. */
class Life {
  done = 0
  constructor(readonly steps = Number.POSITIVE_INFINITY) {}

  get isOver(): boolean {
    return this.done > this.steps
  }

  /** Before each change that outlives the daemon. */
  step(): void {
    if (++this.done > this.steps) throw new Error('killed')
  }
}

const lives = new AsyncLocalStorage<Life>()

/** Whatever replaces or removes files goes through these two. */
const { rename, rm } = promises
promises.rename = async (from, to) => {
  lives.getStore()?.step()
  await rename(from, to)
}
promises.rm = async (path, options) => {
  lives.getStore()?.step()
  await rm(path, options)
}
syncBuiltinESMExports()

/** What the managers hold: who is in, as what, and whose logs they count on. */
class Swarm {
  readonly nodes = new Map<string, { role: Role }>()
  /** Raft id to node id. */
  readonly members = new Map<number, string>([[1, 'm1']])
  readonly #listeners = new Set<() => void>()
  readonly #keys = new Map<string, string>()
  #ids = 1

  constructor(readonly root: Awaited<ReturnType<typeof createRoot>>) {}

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  tell(): void {
    for (const listener of [...this.#listeners]) listener()
  }

  async issue(nodeId: string, own?: string): Promise<NodeIdentity> {
    const { csr, key } = await newSigningRequest(own)
    const { role } = this.nodes.get(nodeId)!
    const about = { nodeId, clusterId: 'c1', role, nowMs: systemClock.now(), expiryMs: 90 * 24 * 3_600_000 }
    return readIdentity({ key, cert: await signLeaf(this.root, csr, about), ca: this.root.cert })
  }

  /** As the leader does it: who asks again with the same key is the same node. */
  admit(role: Role, key = ''): Promise<NodeIdentity> {
    const id = this.#keys.get(key) ?? `n${this.nodes.size + 1}`
    if (key !== '') this.#keys.set(key, id)
    this.nodes.set(id, { role })
    return this.issue(id, key || undefined)
  }

  /** As the leader does it: an older member of that node goes. */
  join(nodeId: string): number {
    if (this.nodes.get(nodeId)?.role !== 'manager') throw forbidden('notManager', 'not to be a manager')
    for (const [id, node] of this.members) if (node === nodeId) this.members.delete(id)
    this.members.set(++this.#ids, nodeId)
    return this.#ids
  }

  give(nodeId: string, role: Role): void {
    if (role === 'worker') for (const [id, node] of this.members) if (node === nodeId) this.members.delete(id)
    this.nodes.set(nodeId, { role })
    this.tell()
  }
}

/** A manager whose log is one file with its raft id. */
function fakeManager(swarm: Swarm, { dir, identity, bootstrap }: ManagerOptions): Manager {
  const raft = join(dir, 'raft')
  const log = join(raft, 'log')
  let raftId = 0
  let onRemoved = (): void => {}
  const look = (): void => {
    if (raftId !== 0 && !swarm.members.has(raftId)) onRemoved()
  }
  const stops = [swarm.onChange(look)]
  return {
    onRemoved: (listener: () => void) => {
      onRemoved = listener
    },
    onFailed() {},
    setIdentity() {},
    unlockKeys: () => [],
    status: () => ({ members: [] }),
    async start() {
      if (bootstrap.kind === 'restart') {
        if (!existsSync(log)) throw notFound('noRaftState', `no raft state in ${raft}`)
        raftId = Number(readFileSync(log, 'utf8'))
        look()
        return
      }
      lives.getStore()?.step()
      const id = bootstrap.kind === 'join' ? swarm.join(identity.nodeId) : 1
      if (bootstrap.kind === 'join') await forgetRaftState(raft)
      await writeDurable(log, String(id))
      raftId = id
    },
    async stop() {
      for (const stop of stops) stop()
    },
  } as unknown as Manager
}

function fakeAgent(swarm: Swarm, { nodeId }: AgentOptions, m: AgentModules) {
  const says = (): void => {
    const node = swarm.nodes.get(nodeId)
    m.onSession(
      SessionInfo.create({
        managers: [{ nodeId: 'm1', address: '10.0.0.1:2377' }],
        node: Node.create({
          id: nodeId,
          role: node?.role === 'manager' ? NodeRole.MANAGER : NodeRole.WORKER,
          status: NodeStatus.create({ state: NodeState.NODE_READY }),
        }),
      }),
    )
  }
  const life = lives.getStore()!
  const stop = swarm.onChange(() => lives.run(life, says))
  const start = async (): Promise<void> => {
    const { cert, key } = m.identity()
    if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) throw new Error('key of another certificate')
    says()
  }
  return { connected: true, start, stop: async () => stop(), leave: async () => stop(), reconnect() {} }
}

const PLACE = { listenAddress: '127.0.0.1:2377', advertiseAddress: '127.0.0.1', dataPathAddress: '' }
const INIT: SwarmInitRequest = {
  ...PLACE,
  ...{ dataPathPort: 4789, defaultAddressPool: [], subnetSize: 24, forceNewCluster: false, availability: 0 },
  spec: ClusterSpec.create(),
}
const joining = (token: Role): SwarmJoinRequest => ({
  ...PLACE,
  ...{ remoteAddresses: ['10.0.0.1'], token, availability: 0 },
})

/** This host: its disk, and whatever daemon runs on it. */
class Host {
  readonly left = { networks: 0 }
  node!: ClusterNode

  constructor(
    readonly dir: string,
    readonly swarm: Swarm,
  ) {}

  /** The daemon starts; it dies after `steps` changes of the disk. */
  start(life: Life): Promise<void> {
    const { swarm, dir } = this
    return lives.run(life, () => {
      this.node = new ClusterNode({ dir, scratchDir: dir, defaultAdvertiseAddr: '', tickMs: 100 }, {
        clock: systemClock,
        rng: seededRng(1),
        logger: nullLogger,
        networks: {
          hostRoutes: async () => [],
          hasWireGuard: async () => false,
          clusterJoined: async () => {},
          clusterLeft: async () => {
            lives.getStore()?.step()
            this.left.networks++
          },
        },
        disconnect: async () => {},
        createManager: (options: ManagerOptions) => fakeManager(swarm, options),
        createAgent: (options: AgentOptions, m: AgentModules) => fakeAgent(swarm, options, m),
        ca: {
          createRoot: async () => swarm.root,
          issueFirst: async () => swarm.admit('manager'),
          join: ({ token, key }: { token: string; key: string }) => swarm.admit(token as Role, key),
          renew: ({ identity }: { identity: NodeIdentity }) => swarm.issue(identity.nodeId),
        },
      } as unknown as ClusterNodeModules)
      return this.node.start()
    })
  }

  get role(): Role | 'none' {
    const { localNodeState, nodeId, controlAvailable } = this.node.state()
    if (localNodeState === 'inactive') return 'none'
    const isManager = this.node.state().localNodeState === 'active' && existsSync(join(this.dir, 'raft/log'))
    return nodeId !== '' && (controlAvailable || isManager) ? 'manager' : 'worker'
  }
}

interface Operation {
  readonly name: string
  /** What this host is before. */
  readonly from: Role | 'none'
  readonly act: (host: Host) => Promise<unknown>
  readonly to: Role | 'none'
}

const roleOf = (host: Host, role: Role) => async (): Promise<void> => {
  host.swarm.give(host.node.state().nodeId, role)
  const life = lives.getStore()!
  await until('the role has changed', () => life.isOver || host.role === role)
}

const OPERATIONS: readonly Operation[] = [
  { name: 'init', from: 'none', act: (h) => h.node.init(INIT), to: 'manager' },
  { name: 'join as a worker', from: 'none', act: (h) => h.node.join(joining('worker')), to: 'worker' },
  { name: 'join as a manager', from: 'none', act: (h) => h.node.join(joining('manager')), to: 'manager' },
  { name: 'promotion', from: 'worker', act: (h) => roleOf(h, 'manager')(), to: 'manager' },
  { name: 'demotion', from: 'manager', act: (h) => roleOf(h, 'worker')(), to: 'worker' },
  { name: 'leave of a worker', from: 'worker', act: (h) => h.node.leave(false), to: 'none' },
  { name: 'leave of a manager', from: 'manager', act: (h) => h.node.leave(true), to: 'none' },
]

for (const operation of OPERATIONS)
  test(`a daemon killed at any step of ${operation.name} goes on at its next start, or can be told to do it again`, async (t) => {
    const root = await createRoot(systemClock.now())
    for (let steps = 0, isDone = false; !isDone; steps++) {
      t.true(steps < 60, 'it comes to an end')
      const host = new Host(await mkdtemp(join(tmpdir(), 'shoal-joining-')), new Swarm(root))
      t.teardown(async () => {
        for (const path of [host.dir, `${host.dir}.joining`]) await rm(path, { recursive: true, force: true })
      })
      const { from, to } = operation
      const before = new Life()
      await host.start(before)
      if (from !== 'none') await lives.run(before, () => host.node.join(joining(from)))
      await host.node.stop()

      // The start itself changes the disk too; what counts begins after it.
      const life = new Life()
      await host.start(life)
      const dying = new Life(steps)
      Object.defineProperty(life, 'step', { value: () => dying.step() })
      Object.defineProperty(life, 'isOver', { get: () => dying.isOver })
      await lives.run(life, () => operation.act(host)).catch(() => {})
      isDone = !dying.isOver
      await host.node.stop()

      const after = new Life()
      await host.start(after)
      const said = `killed at step ${steps}`
      const goesOn = to !== 'none' && host.role !== 'none'
      if (goesOn) await until(`${said}: it is a ${to}`, () => host.role === to)
      else if (host.role !== to) {
        t.is(host.role, from, said)
        await lives.run(after, () => operation.act(host))
      }
      const { nodeId, error } = host.node.state()
      t.is(error, '', said)
      t.is(host.role, to, said)
      t.false(existsSync(`${host.dir}.joining`), said)
      if (operation.name.startsWith('join'))
        t.deepEqual([...host.swarm.nodes.keys()], [nodeId], `${said}: no other entry`)
      if (to === 'none') t.deepEqual(await readdir(host.dir).catch(() => []), [], said)
      if (operation.name === 'leave of a worker') t.true(host.left.networks > 0, said)
      // A cluster that counts on a log that nobody has loses its quorum.
      if (!operation.name.startsWith('leave') && operation.name !== 'init') {
        const own = [...host.swarm.members].filter(([id]) => id !== 1)
        const log = existsSync(join(host.dir, 'raft/log'))
          ? Number(readFileSync(join(host.dir, 'raft/log'), 'utf8'))
          : 0
        t.deepEqual(own, to === 'manager' ? [[log, nodeId]] : [], said)
      }
      await host.node.stop()
    }
  })
