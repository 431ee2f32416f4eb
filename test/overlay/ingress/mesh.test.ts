import test, { type ExecutionContext } from 'ava'
import { ClusterMember, NetworkEndpoint, type NetworkServiceEntry, type NetworkUpdate } from '#proto'
import { intBetween, KeyedMutex, nullLogger, type Rng, seededRng } from '../../../src/common/index.js'
import { ClusterNetworks } from '../../../src/overlay/cluster-networks.js'
import type { PortPublication } from '../../../src/overlay/contract.js'
import { renderReplace } from '../../../src/overlay/firewall/table-model.js'
import { IngressMesh } from '../../../src/overlay/ingress/mesh.js'
import { clusterTable, meshPortKey, meshPorts } from '../../../src/overlay/ingress/mesh-rules.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { applyUpdate, type NetworkState } from '../../../src/overlay/swarm/network-state.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { testSeed } from '../../support/seed.js'
import { temporaryDir } from '../../worker/support.js'
import { change, fullUpdate, INGRESS, overlayNetwork, port, service } from '../support/cluster.js'

const SUBNET = '10.0.0.0/16'
const NETWORK = overlayNetwork({ id: INGRESS, ingress: true, subnet: SUBNET })
const SELF = { nodeId: 'node1', dataPathAddress: '10.88.0.1' }

/** Follows the commands for the host's table. Like the kernel, it refuses those that do not fit what it has. */
class FakeTable {
  readonly #elements = new Map<string, string>()
  readonly #chains = new Set<string>()

  run(text: string): this {
    for (const line of text.split('\n')) {
      const [, command, name = '', items = ''] =
        /^(\w+ \w+) inet shoal-cluster ?(\S+)? ?(?:\{ (.*) \})?/.exec(line) ?? []
      if (command === 'delete table') for (const part of [this.#elements, this.#chains]) part.clear()
      if (name === 'dead' || name === 'outf') continue
      if (command === 'add chain') this.#chains.add(name)
      if (command === 'delete chain' && !this.#chains.delete(name)) throw new Error(`no such chain: ${line}`)
      if (command?.endsWith('element')) for (const item of items.split(', ')) this.#change(command, `${name} ${item}`)
    }
    return this
  }

  #change(command: string, item: string): void {
    const [key = '', value = ''] = item.split(' : ')
    const isAdded = command === 'add element'
    if (this.#elements.has(key) === isAdded) throw new Error(`cannot ${command} ${item}`)
    if (value.startsWith('goto ') && !this.#chains.has(value.slice(5))) throw new Error(`no such chain: ${item}`)
    if (isAdded) this.#elements.set(key, value)
    else this.#elements.delete(key)
  }

  list(): string[] {
    return [...this.#chains, ...[...this.#elements].map((element) => element.join(' : '))].sort()
  }
}

/** A node's networks and routing mesh on a fake kernel. */
async function startNode(t: ExecutionContext) {
  const dir = await temporaryDir(t)
  const kernel = { table: new FakeTable(), bound: new Set<string>(), inUse: new Set<string>(), fails: '', rewrites: 0 }
  const call = (name: string) => async (): Promise<never[]> => {
    if (kernel.fails === name) throw new Error(`${name} has failed`)
    return []
  }
  const calls = ['netLink', 'netLinks', 'netAddresses', 'netNeighbours', 'netRoutes', 'netSysctl', 'netConntrackDelete']
  const native = {
    ...Object.fromEntries(calls.map((name) => [name, call(name)])),
    async netNft(netns: string | null, text: string): Promise<void> {
      if (netns !== null) return
      await call('netNft')()
      if (text.includes('delete table')) kernel.rewrites++
      kernel.table.run(text)
    },
  }
  const clock = new FakeClock()
  const ctx = {
    options: { ...overlayOptions({ root: dir, runDir: dir }), relay: 'relay' },
    native,
    fastPath: { async reconcile() {}, forget() {} },
    log: nullLogger,
    locks: new KeyedMutex(),
    clock,
    kernelIpv6: true,
  }
  const keyOf = (p: PortPublication): string => `${p.protocol}/${p.hostPort}`
  const reservations = {
    async reserve(_: string, [p]: [PortPublication]): Promise<PortPublication[]> {
      if (kernel.inUse.has(keyOf(p))) throw new Error('in use')
      kernel.bound.add(keyOf(p))
      return [p]
    },
    release: (_: string, ports: PortPublication[]) => ports.map((p) => kernel.bound.delete(keyOf(p))),
    onRelease() {},
    descriptor: () => null,
  }
  const mesh = new IngressMesh(ctx as never, reservations as never)
  const networks = new ClusterNetworks(ctx as never, { byName: () => null } as never, mesh)
  t.teardown(() => networks.stop(true))
  await networks.load({ attachmentsOf: () => [], async networkChanged() {} } as never)
  await networks.resume()
  await networks.clusterJoined(SELF)
  const members = [
    ClusterMember.create({ ...SELF, ingressIndex: 1 }),
    ClusterMember.create({ nodeId: 'node2', dataPathAddress: '10.88.0.2', ingressIndex: 2 }),
  ]
  await networks.applyMembers({ members, dataPathPort: 4789, dataPath: null })

  /** Compares the kernel with what follows from the state alone. */
  function check(state: NetworkState): void {
    const byKey = new Map(meshPorts(state, SELF.nodeId).map((p) => [meshPortKey(p), { ...p, isRelayed: true }]))
    const addresses = members.map((m) => m.dataPathAddress)
    const table = clusterTable('shoal-cluster', mesh.link, addresses, 4789, [...byKey.values()])
    t.deepEqual(kernel.table.list(), new FakeTable().run(renderReplace(table)).list())
    t.deepEqual([...kernel.bound].sort(), [...byKey.keys()].sort())
  }
  return { kernel, mesh, networks, clock, locks: ctx.locks, check }
}

const published = (n: number): NetworkServiceEntry => service(`s${n}`, '', { ports: [port(8000 + 2 * n, 80)] })

const task = (n: number, fields: Partial<NetworkEndpoint> = {}): NetworkEndpoint => {
  const address = `10.0.${1 + (n >> 7)}.${1 + (n & 127)}`
  return NetworkEndpoint.create({ id: `t${n}`, serviceId: `s${n}`, nodeId: 'node2', address, ready: true, ...fields })
}

function next(state: NetworkState | null, update: NetworkUpdate): NetworkState {
  const result = applyUpdate(state, update)
  if (!result.ok) throw new Error(result.reason)
  return result.state
}

/** Few services, tasks and ports, so that they often meet: also two services with the same port. */
function randomChange(rng: Rng, version: number): NetworkUpdate {
  const upTo = (max: number): number => intBetween(rng, 0, max)
  const some = <T>(max: number, make: () => T): T[] => Array.from({ length: upTo(max) }, make)
  const ports = () => some(2, () => port(8000 + upTo(7), 80 + upTo(1), upTo(1) as 0 | 1))
  return change(INGRESS, version, {
    services: some(1, () => service(`s${upTo(5)}`, '', { ports: ports(), affinity: !upTo(7), preferLocal: !upTo(2) })),
    removedServices: upTo(5) === 0 ? [`s${upTo(5)}`] : [],
    endpoints: some(2, () =>
      task(upTo(15), {
        serviceId: `s${upTo(5)}`,
        nodeId: `node${1 + upTo(1)}`,
        ready: upTo(3) > 0,
        targetPorts: upTo(3) === 0 ? { [`tcp/${8000 + upTo(7)}`]: 90 } : {},
      }),
    ),
    removedEndpoints: some(1, () => `t${upTo(15)}`),
  })
}

test.serial('incremental updates leave the table and the sockets that a full one would', async (t) => {
  const { kernel, mesh, networks, check } = await startNode(t)
  const rng = seededRng(testSeed())
  let state = next(null, fullUpdate(NETWORK, 1))
  await networks.applyNetworkUpdate(fullUpdate(NETWORK, 1))
  for (let step = 1; step <= 600; step++) {
    const update = randomChange(rng, state.version)
    state = next(state, update)
    const hasFaults = step > 300
    kernel.fails = (hasFaults && ['netNft', 'netLink'][intBetween(rng, 0, 15)]) || ''
    const { fails, rewrites } = kernel
    await networks.applyNetworkUpdate(update).then(
      () => fails === '' && check(state),
      (error: Error) => t.regex(error.message, new RegExp(`${fails} has failed`)),
    )
    if (!hasFaults) t.is(kernel.rewrites, rewrites)
    if (fails !== '' || step % 20 !== 0) continue
    // Somebody flushes the ruleset.
    kernel.table = new FakeTable()
    await mesh.host.restore()
    check(state)
  }
})

test.serial('a port that is in use is served once it is free, without another update', async (t) => {
  const { kernel, mesh, networks, clock, locks, check } = await startNode(t)
  kernel.inUse.add('tcp/8000')
  const full = fullUpdate(NETWORK, 1, { services: [published(0), published(1)], endpoints: [task(0)] })
  await networks.applyNetworkUpdate(full)
  t.deepEqual([...mesh.refused.keys()], ['tcp/8000'])
  kernel.inUse.clear()
  await clock.advance(2000)
  await locks.idle()
  check(next(null, full))
  t.is(mesh.refused.size, 0)
  t.deepEqual(
    mesh.relayedPorts().map((p) => p.hostPort),
    [8000, 8002],
  )
})

/** Returns the sum of the sizes of all maps, sets and objects that are iterated during `work`. */
async function countIterated(work: () => Promise<void>): Promise<number> {
  let count = 0
  using restore = new DisposableStack()
  const spy = (target: object, names: readonly PropertyKey[], sizeOf: (self: never, given: never) => number): void => {
    for (const name of names) {
      const original = Reflect.get(target, name) as (...given: unknown[]) => unknown
      Reflect.set(target, name, function (this: never, ...given: never[]): unknown {
        count += sizeOf(this, given[0]!)
        return original.apply(this, given)
      })
      restore.defer(() => void Reflect.set(target, name, original))
    }
  }
  const methods = ['keys', 'values', 'entries']
  for (const { prototype } of [Map, Set]) spy(prototype, [...methods, Symbol.iterator], (self: Set<never>) => self.size)
  spy(Object, methods, (_, given: object) => Reflect.ownKeys(given).length)
  await work()
  return count
}

test.serial('a node does the same work for a change of one service among 20 and among 600', async (t) => {
  const counts: number[] = []
  for (const size of [20, 600]) {
    const { networks } = await startNode(t)
    const all = Array.from({ length: size }, (_, n) => n)
    const everything = { services: all.map(published), endpoints: all.map((n) => task(n)) }
    await networks.applyNetworkUpdate(fullUpdate(NETWORK, 1, everything))
    let version = 1
    const lifeCycle = async (): Promise<void> => {
      for (const fields of [
        { services: [published(700)] },
        { endpoints: [task(700)] },
        { removedEndpoints: ['t700'] },
        { removedServices: ['s700'] },
      ])
        await networks.applyNetworkUpdate(change(INGRESS, version++, fields))
    }
    // The first changes build indexes.
    await lifeCycle()
    counts.push(await countIterated(lifeCycle))
  }
  t.true(counts[0]! > 0 && counts[1]! < counts[0]! + 100, `${counts.join(' and ')} elements`)
})
