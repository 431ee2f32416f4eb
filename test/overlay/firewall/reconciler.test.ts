import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import { timerOf } from '../../../src/common/clock.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { AllowedTraffic } from '../../../src/overlay/firewall/foreign/firewalld.js'
import type { ForeignFirewalls } from '../../../src/overlay/firewall/foreign/firewalls.js'
import type { HostFirewall } from '../../../src/overlay/firewall/host-firewall.js'
import { FirewallReconciler } from '../../../src/overlay/firewall-reconciler.js'

test('a new network is ready when the firewall has taken it, also if another change is being applied meanwhile', async (t) => {
  let changed = (_tables: string[], _by: string): void => {}
  const netNftWatch = (_: unknown, listener: typeof changed) => {
    changed = listener
    return () => {}
  }
  const native = { netNftWatch, netLinks: async () => [] }
  let now = 0
  const sleep = (ms: number) => {
    now += ms
    return turn()
  }
  const clock = { monotonic: () => now, after: () => timerOf(() => {}), sleep }
  const log = { info() {}, warn() {}, error: (...all: unknown[]) => t.log(...all) }
  const ctx = {
    native,
    clock,
    log,
    options: { instance: 'shoal', runDir: '/run', packetRules: true },
  } as unknown as OverlayContext
  let networks = ['first']
  const open = new Set<string>()
  let answer = Promise.resolve()
  const foreign = {
    needsExplicitUpdate: true,
    async reconcile(passes: unknown) {
      const told = (passes as { bridges: string[] }).bridges
      await answer
      for (const n of told) open.add(n)
    },
  }
  const reconciler = new FirewallReconciler(ctx, {
    firewall: { bridges: [], setForeignBridges: () => false } as unknown as HostFirewall,
    tables: [],
    foreign: foreign as unknown as ForeignFirewalls,
    passes: () => ({ bridges: [...networks], relayed: [], members: [], dataPathPorts: [] }) as never,
    mesh: { hasRelayedPorts: false, relayedPorts: () => [] },
    checkSubnetConflicts: async () => {},
  })
  await reconciler.start()
  t.true(open.has('first'))

  let free = (): void => {}
  answer = new Promise((resolve) => {
    free = resolve
  })
  networks = ['first', 'late']
  changed(['inet firewalld'], 'firewalld')
  for (let i = 0; i < 5; i++) await turn()
  const ready = reconciler.sync().then(() => open.has('late'))
  for (let i = 0; i < 5; i++) await turn()
  free()
  t.true(await ready)
})

for (const [firewall, needsExplicitUpdate, expected] of [
  ['firewalld is updated for each', true, [0, 1, 2, 3, 0]],
  ['other firewalls are read only for the first and the last', false, [0, 1, 0]],
] as const)
  test(`${firewall} relayed port of the routing mesh`, async (t) => {
    const ctx = {
      native: { netNftWatch: () => () => {}, netLinks: async () => [] },
      clock: { monotonic: () => 1000, after: () => timerOf(() => {}) },
      options: { instance: 'shoal', runDir: '/run', packetRules: true },
    } as unknown as OverlayContext
    const seen: number[] = []
    const foreign = { needsExplicitUpdate, reconcile: async (p: AllowedTraffic) => seen.push(p.relayed.length) }
    let count = 0
    const reconciler = new FirewallReconciler(ctx, {
      firewall: { bridges: [], setForeignBridges: () => false } as unknown as HostFirewall,
      tables: [],
      foreign: foreign as unknown as ForeignFirewalls,
      passes: () => ({ bridges: [], relayed: [], members: [], dataPathPorts: [] }),
      mesh: {
        get hasRelayedPorts() {
          return count > 0
        },
        relayedPorts: () =>
          Array.from({ length: count }, (_, i) => ({ protocol: 'tcp', hostIp: '', hostPort: 80 + i })),
      },
      async checkSubnetConflicts() {},
    })
    await reconciler.start()
    for (count of [1, 2, 3, 3, 0]) {
      await reconciler.sync()
      await turn()
    }
    t.deepEqual(seen, [...expected])
  })
