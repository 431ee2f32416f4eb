// Encrypted networks of two nodes on a virtual clock. The test is the manager, and records what the kernel is told.
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { ClusterMember, type DataPath, DataPathMode, NetworkEndpoint } from '#proto'
import { KeyedMutex, nullLogger } from '../../../src/common/index.js'
import {
  ClusterNetworks,
  type LocalNetworkProvider,
  type SandboxProvider,
} from '../../../src/overlay/cluster-networks.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { DeviceUpdate } from '../../../src/overlay/encryption/wireguard-device.js'
import { generateKey, type Key, SLOTS, slotAt, tunnelAddress } from '../../../src/overlay/encryption/wireguard-keys.js'
import { WireGuardLinks } from '../../../src/overlay/encryption/wireguard-links.js'
import type { IngressMesh } from '../../../src/overlay/ingress/mesh.js'
import type { LinkOperation } from '../../../src/overlay/native.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { until } from '../../support/until.js'
import { temporaryDir } from '../../worker/support.js'
import { fullUpdate, overlayNetwork } from '../support/cluster.js'

const HOUR = 3600_000
const done = async (): Promise<void> => {}
const none = async (): Promise<never[]> => []

/** The last update of each WireGuard interface, by its name. */
const configs = new Map<string, DeviceUpdate>()
/** Whether peers answer handshakes. */
let isPortOpen = true
WireGuardLinks.prototype.isSupported = async () => true
WireGuardLinks.prototype.ensure = async (name) => ({
  read: async () => ({
    listenPort: 0,
    peers: (configs.get(name)?.peers ?? []).map(({ publicKey }) => ({ publicKey, hasHandshake: isPortOpen })),
  }),
  update: async (update) => void configs.set(name, update),
})

class TestNode {
  networks!: ClusterNetworks
  /** Where the VXLAN device sends frames for the other node. */
  destination = ''
  /** The host's interfaces, with their MTUs. */
  readonly links = new Map<string, number>()
  /** The destinations of the host's routes. */
  readonly routes = new Set<string>()
  readonly addresses = new Set<string>()
  readonly #locks = new KeyedMutex()

  constructor(
    readonly index: number,
    readonly dir: string,
    private readonly clock: FakeClock,
  ) {}

  get self(): { nodeId: string; dataPathAddress: string } {
    return { nodeId: `node${this.index}`, dataPathAddress: `10.88.0.${this.index}` }
  }

  /** Starts the daemon, or restarts it. */
  async start(): Promise<void> {
    await this.networks?.stop(true)
    const netLink = async (netns: string | null, operations: readonly LinkOperation[]): Promise<void> => {
      for (const o of operations) {
        if (o.op === 'fdbReplace') this.destination = o.dst ?? ''
        if (netns === null && o.op === 'linkSet' && (o.mtu || o.alias?.endsWith('tunnel')))
          this.links.set(o.name, o.mtu ?? 0)
        if (netns === null && o.op === 'linkDel') this.links.delete(o.name)
        if (netns === null && o.op === 'addrAdd') this.addresses.add(o.address)
        if (netns !== null || o.op !== 'routeReplace') continue
        if (o.source && !this.addresses.has(o.source)) throw new Error('EINVAL')
        this.routes.add(o.to)
      }
    }
    const netLinks = async (netns: string | null): Promise<object[]> =>
      netns === null ? [...this.links.keys()].map((name) => ({ name, alias: '', up: true })) : []
    const ctx = {
      options: overlayOptions({ root: this.dir, runDir: this.dir }),
      native: { netLink, netLinks, netAddresses: none, netNeighbours: none, netRoutes: none, netnsDelete: done },
      fastPath: { reconcile: done, forget() {} },
      log: nullLogger,
      locks: this.#locks,
      clock: this.clock,
    }
    const mesh = {
      setMembers() {},
      stop() {},
      apply: done,
      secure: done,
      ensure: done,
      updateNodes: done,
      syncPorts: done,
      destroy: done,
      removeTable: done,
    }
    this.networks = new ClusterNetworks(
      ctx as unknown as OverlayContext,
      { byName: () => null } as unknown as LocalNetworkProvider,
      mesh as unknown as IngressMesh,
    )
    const sandboxes = { attachmentsOf: () => [], networkChanged: done, subnetExpanded: done, dropNetwork: done }
    await this.networks.load(sandboxes as unknown as SandboxProvider)
    await this.networks.resume()
    await this.networks.clusterJoined(this.self)
  }

  keys(): Promise<string[]> {
    return this.networks.tunnels.publicKeys()
  }

  /** The key by which WireGuard knows the other node, in each slot. */
  get peerKeys(): (string | undefined)[] {
    return this.networks.tunnels.links().map((link) => configs.get(link)?.peers[0]?.publicKey)
  }

  /** Resolves when the work that timers have started on the network is done. */
  settled(): Promise<void> {
    return this.#locks.run(`net:${overlayNetwork().id}`, done)
  }
}

async function cluster(t: ExecutionContext, { ingress = false, dataPath = null as DataPath | null } = {}) {
  const clock = new FakeClock()
  const a = new TestNode(1, await temporaryDir(t), clock)
  const b = new TestNode(2, await temporaryDir(t), clock)
  const nodes = [a, b]
  /** What the managers do while they have a quorum. */
  const distributeKeys = async (path = dataPath): Promise<void> => {
    const members: ClusterMember[] = []
    for (const n of nodes)
      members.push(ClusterMember.create({ ...n.self, ingressIndex: n.index, dataPathKeys: await n.keys() }))
    for (const n of nodes) await n.networks.applyMembers({ members, dataPathPort: 4789, dataPath: path })
  }
  const nextHour = async (): Promise<void> => {
    await clock.advance(HOUR)
    for (const n of nodes) await n.settled()
  }
  for (const n of nodes) await n.start()
  await distributeKeys()
  const endpoints = nodes.map((n) =>
    NetworkEndpoint.create({ id: `task${n.index}`, nodeId: n.self.nodeId, address: `10.0.1.1${n.index}` }),
  )
  const update = fullUpdate(overlayNetwork({ encrypted: dataPath === null, ingress }), 1, { endpoints })
  for (const n of nodes) await n.networks.applyNetworkUpdate(update)
  // The slot changes a second after the full hour.
  await clock.advance(HOUR - (clock.now() % HOUR) + HOUR / 2)
  for (const n of nodes) await n.settled()
  return { a, b, clock, distributeKeys, nextHour }
}

/** Writes the keys as an earlier version does, and starts the daemon with them. */
async function startWithKeys(node: TestNode, keys: readonly Key[]): Promise<void> {
  writeFileSync(join(node.dir, 'tunnel-keys.json'), JSON.stringify(keys.map((key) => ({ ...key, madeMs: 0 }))))
  await node.start()
}

test.serial(
  "without a quorum, nodes know each other's keys for days, also after a restart of the daemon",
  async (t) => {
    const { a, b, distributeKeys, nextHour } = await cluster(t)
    const before = [await a.keys(), await b.keys()]
    for (let hour = 1; hour <= 72; hour++) {
      await nextHour()
      if (hour === 40) await a.start()
      t.deepEqual([b.peerKeys, a.peerKeys], [await a.keys(), await b.keys()], `hour ${hour}`)
    }
    await distributeKeys()
    t.deepEqual([b.peerKeys, a.peerKeys], before, 'the quorum is back')
  },
)

test.serial('an upgraded node keeps the keys of the earlier version, however old they are', async (t) => {
  const { a, nextHour } = await cluster(t)
  const keys = SLOTS.map(() => generateKey())
  for (let hour = 0; hour < 24; hour++) await nextHour()
  await startWithKeys(a, keys)
  t.deepEqual(
    await a.keys(),
    keys.map((key) => key.public),
  )
})

test.serial('a node never sends by the tunnel whose key a peer of an earlier version is replacing', async (t) => {
  const { a, b, clock, distributeKeys, nextHour } = await cluster(t)
  const keys = SLOTS.map(() => generateKey())
  await startWithKeys(b, keys)
  await distributeKeys()
  for (let hour = 1; hour <= 48; hour++) {
    await nextHour()
    const sinceEpoch = Math.floor(clock.now() / HOUR)
    const active = SLOTS[Math.floor(sinceEpoch / 12) % 2]!
    if (sinceEpoch % 12 === 6) {
      keys[1 - active] = generateKey()
      await startWithKeys(b, keys)
    }
    t.is(a.destination, tunnelAddress(b.index, active), `hour ${hour}`)
    t.is(a.peerKeys[active], keys[active]!.public, `hour ${hour}`)
    await distributeKeys()
  }
})

test.serial('a node that leaves the swarm joins again with new keys', async (t) => {
  const { a } = await cluster(t)
  const before = await a.keys()
  await a.networks.clusterLeft()
  await a.start()
  const after = await a.keys()
  t.is(after.length, 2)
  t.false(after.some((key) => before.includes(key)))
})

test.serial('an encrypted ingress network sends to the tunnel addresses of other nodes', async (t) => {
  const { a, b, clock, nextHour } = await cluster(t, { ingress: true })
  for (let hour = 1; hour <= 24; hour++) {
    await nextHour()
    t.is(a.destination, tunnelAddress(b.index, slotAt(clock.now())), `hour ${hour}`)
  }
})

const WIREGUARD = { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1400 }

test.serial(
  'with the WireGuard data path, a plain network uses the tunnels, also after a restart without managers',
  async (t) => {
    const { a, b, nextHour, distributeKeys } = await cluster(t, { dataPath: WIREGUARD })
    const tunnel = tunnelAddress(b.index, 0)
    for (let hour = 0; hour < 13; hour++) {
      t.is(a.destination, tunnel, 'the port does not change with the time of day')
      await nextHour()
    }
    t.deepEqual([...a.links.values()], [1340, 1340])
    await distributeKeys(null) // as a manager that was downgraded does
    a.destination = ''
    await a.start()
    t.is(a.destination, tunnel)
    t.deepEqual(a.networks.dataPath, WIREGUARD)
    t.false(existsSync(join(a.dir, 'cluster/node/members.json')), 'an older daemon finds no peers')
  },
)

test.serial('a node sends nothing to a peer without keys', async (t) => {
  const { a, b } = await cluster(t, { dataPath: WIREGUARD })
  const members = [a, b].map((n) => ClusterMember.create({ ...n.self, ingressIndex: n.index }))
  a.destination = ''
  await a.networks.applyMembers({ members, dataPathPort: 4789, dataPath: WIREGUARD })
  await a.start()
  t.is(a.destination, '')
})

test.serial('tunnels that have disappeared are created again, and those of a node that has left are not', async (t) => {
  const { a, nextHour } = await cluster(t, { dataPath: WIREGUARD })
  a.links.clear()
  await nextHour()
  t.is(a.links.size, 2)
  await a.networks.clusterLeft()
  await nextHour()
  t.deepEqual([a.links.size, a.networks.dataPath], [0, null])
})

test.serial('routes and addresses of the tunnels that another program has removed are restored', async (t) => {
  const { a, clock } = await cluster(t)
  const before = { routes: [...a.routes], addresses: [...a.addresses] }
  t.true(before.routes.includes('198.18.0.0/15'))
  for (const removed of [[a.routes], [a.routes, a.addresses]]) {
    for (const set of removed) set.clear()
    await clock.advance(5000)
    await until('the routes are back', () => a.routes.size === before.routes.length)
    t.deepEqual({ routes: [...a.routes], addresses: [...a.addresses] }, before)
  }
})

test.serial(
  'a manager has the peer of a join for a minute, without an address, and it replaces no member',
  async (t) => {
    const { a, b, clock } = await cluster(t, { dataPath: WIREGUARD })
    const { tunnels } = a.networks
    const config = (): DeviceUpdate => configs.get(tunnels.links()[0]!)!
    const [member] = config().peers
    const [open, behindNat] = [generateKey().public, generateKey().public]
    t.is(await tunnels.addJoiningPeer({ publicKey: open, dataPathAddress: '10.88.0.9' }), (await a.keys())[0]!)
    await tunnels.addJoiningPeer({ publicKey: behindNat, dataPathAddress: '' })
    await tunnels.addJoiningPeer({ publicKey: (await b.keys())[0]!, dataPathAddress: '10.88.0.9' })
    await clock.advance(50_000)
    t.deepEqual(config().peers, [
      member,
      { publicKey: open, allowedIp: null, endpoint: { host: '10.88.0.9', port: 4790 }, keepaliveS: 25 },
      { publicKey: behindNat, allowedIp: null, endpoint: null, keepaliveS: 0 },
    ])
    await clock.advance(15_000)
    await until('they have expired', () => config().peers.length === 1)
    t.deepEqual([config().peers, config().removedKeys], [[member], [open, behindNat]])
  },
)

test.serial(
  "the test before a join names the swarm's port if there is no handshake, and leaves no interface",
  async (t) => {
    const { a, clock } = await cluster(t)
    await a.networks.clusterLeft()
    const manager = { publicKey: generateKey().public, dataPathAddress: '10.88.0.2', dataPathPort: 5000 }
    const check = (): Promise<void> => a.networks.tunnels.checkHandshake(async () => manager)
    await check()
    t.like(configs.get(a.networks.tunnels.links()[0]!), {
      listenPort: 5001,
      peers: [{ publicKey: manager.publicKey, endpoint: { host: '10.88.0.2', port: 5001 } }],
    })
    t.is(a.links.size, 0)
    isPortOpen = false
    const refused = t.throwsAsync(check(), { code: 'noHandshake', message: /at 10.88.0.2, .* Open 5001\/udp/ })
    await until('the interface is up', () => a.links.size === 1)
    await clock.advance(16_000)
    await refused
    t.is(a.links.size, 0)
  },
)
