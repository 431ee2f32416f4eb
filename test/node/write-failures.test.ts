// Fails each write of init, join, boot and leave in turn, with the real manager, Raft log and agent. The daemon lives on,
// unlike in join.test.ts.

import assert from 'node:assert/strict'
import { existsSync, promises } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join, relative } from 'node:path'
import { Readable } from 'node:stream'
import test from 'ava'
import { Level } from 'level'
import { clusterSpecFrom } from '../../src/api/convert/swarm.js'
import { type Clock, nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { createManager } from '../../src/manager/index.js'
import { ClusterNode, type ClusterNodeModules } from '../../src/node/cluster-node.js'
import { createAgent } from '../../src/worker/index.js'
import { ManagerLab } from '../manager/lab.js'
import { freePort } from '../support/free-port.js'
import { testSeed } from '../support/seed.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { until } from '../support/until.js'
import { FakeExecutor } from '../worker/fake-executor.js'

/** Sees each write below `dir` by a name such as "rename swarm/node.json.tmp #2", and fails the one named `failing`. */
interface Fault {
  readonly dir: string
  readonly failing: string
  readonly writes: string[]
}
const faults = new Set<Fault>()

function beforeWrite(call: string, path: string): void {
  const fault = [...faults].find(({ dir }) => `${path}/`.startsWith(`${dir}/`))
  // The history is written in the background, and would change the sample from run to run.
  if (!fault || path.includes('/swarm/history')) return
  const kind = `${call} ${relative(fault.dir, path).replace(/[0-9a-f-]{16,}/g, '*')} #`
  const name = kind + (fault.writes.filter((write) => write.startsWith(kind)).length + 1)
  fault.writes.push(name)
  if (name === fault.failing)
    throw Object.assign(new Error(`ENOSPC: No space left on device, ${name}`), { code: 'ENOSPC' })
}

function intercept<T extends object>(
  target: T,
  calls: (keyof T & string)[],
  pathOf: (self: T, first: unknown) => string,
): void {
  for (const call of calls) {
    const original = target[call] as (...args: unknown[]) => unknown
    Reflect.set(target, call, async function (this: T, ...args: unknown[]) {
      const path = pathOf(this, args[0])
      const changesNothing = (call === 'mkdir' && existsSync(path)) || (call === 'rm' && !existsSync(path))
      if (!changesNothing) beforeWrite(call, path)
      return original.apply(this, args)
    })
  }
}

intercept(promises, ['mkdir', 'rename', 'rm', 'writeFile'], (_, path) => String(path))
intercept(Level.prototype as Level & { _open: unknown; _batch: unknown }, ['_open', '_batch'], (db) => db.location)
const { open } = promises
promises.open = async (path, flags, mode) => {
  const file = await open(path, flags, mode)
  intercept(file, ['write', 'writeFile', 'sync', 'datasync'], () => String(path))
  return file
}
syncBuiltinESMExports()

/** The node retries after 1 or 10 s. Its manager and agent keep the real clock. */
const quickRetries: Clock = Object.assign(Object.create(systemClock), {
  after: (ms: number, fn: () => void) => systemClock.after(ms === 1000 || ms === 10_000 ? 100 : ms, fn),
})

type Role = 'none' | 'worker' | 'manager'

class Host {
  node!: ClusterNode

  constructor(
    readonly lab: ManagerLab,
    readonly dir: string,
    readonly address: string,
  ) {}

  async boot(): Promise<void> {
    const nothing = async (): Promise<void> => {}
    const parts: Partial<ClusterNodeModules> = {
      createManager: (options, modules) => createManager(options, { ...modules, clock: systemClock }),
      createAgent: (options, modules) => createAgent(options, { ...modules, clock: systemClock }),
    }
    const options = { dir: join(this.dir, 'swarm'), scratchDir: this.lab.dir, defaultAdvertiseAddr: '', tickMs: 50 }
    this.node = new ClusterNode(options, {
      ...{ ...parts, clock: quickRetries, rng: systemRng, logger: nullLogger, ca: this.lab.ca },
      ...{ disconnect: nothing, executor: new FakeExecutor(), publish: () => {} },
      networks: {
        ...{ clusterJoined: nothing, clusterLeft: nothing, memberCount: () => 0 },
        ...{ hostRoutes: async () => [], hasWireGuard: async () => false },
      },
    } as unknown as ClusterNodeModules)
    await this.node.start()
  }

  get #request() {
    return {
      listenAddress: this.address,
      advertiseAddress: this.address,
      dataPathAddress: '',
      availability: 0 as const,
    }
  }

  init(): Promise<unknown> {
    const network = { dataPathPort: 4789, defaultAddressPool: [], subnetSize: 24 }
    return this.node.init({ ...this.#request, ...network, forceNewCluster: false, spec: clusterSpecFrom({}) })
  }

  restore(backup: readonly Uint8Array[], listenAddress = this.address): Promise<string> {
    return this.node.restore({
      ...this.#request,
      listenAddress,
      force: true,
      unlockKey: '',
      file: Readable.from(backup),
    })
  }

  async join(role: 'worker' | 'manager'): Promise<void> {
    const token = (await this.lab.cluster()).rootCa![`${role}Token`]
    await this.node.join({ ...this.#request, remoteAddresses: [this.lab.managers[0]!.address], token })
  }

  /** Waits until the node is in no swarm, or a working member. */
  settledRole(): Promise<Role> {
    return until('the node works', () => {
      const { localNodeState, controlAvailable, error } = this.node.state()
      if (localNodeState === 'inactive') return 'none'
      if (localNodeState !== 'active' || error || !this.node.isCaughtUp()) return null
      return controlAvailable ? 'manager' : 'worker'
    })
  }
}

interface Operation {
  readonly prepare?: (host: Host) => Promise<unknown>
  readonly act: (host: Host) => Promise<unknown>
  readonly to: Role
}

const OPERATIONS: Record<string, Operation> = {
  init: { act: (h) => h.init(), to: 'manager' },
  'join as a worker': { act: (h) => h.join('worker'), to: 'worker' },
  'join as a manager': { act: (h) => h.join('manager'), to: 'manager' },
  'boot of a worker': {
    prepare: (h) => h.join('worker').then(() => h.node.stop()),
    act: (h) => h.boot(),
    to: 'worker',
  },
  'boot of a manager': { prepare: (h) => h.init().then(() => h.node.stop()), act: (h) => h.boot(), to: 'manager' },
  'leave of a worker': { prepare: (h) => h.join('worker'), act: (h) => h.node.leave(false), to: 'none' },
  'leave of a manager': { prepare: (h) => h.init(), act: (h) => h.node.leave(true), to: 'none' },
}

/** All writes take two minutes of CPU time: `npm run soak -- write-failures`. */
const STRIDE = process.env.SHOAL_ALL_WRITES ? 1 : 8
/** The writes at which the membership begins or ends, and those after which other managers may count on this one. */
const ALWAYS = /^(rename swarm\/node\.json|rm swarm\.joining|_open swarm\/worker) #1$/

/** Returns the writes that the operation made. */
async function attempt(lab: ManagerLab, { prepare, act, to }: Operation, failing: string): Promise<string[]> {
  const host = new Host(lab, await promises.mkdtemp(join(lab.dir, 'host-')), `127.0.0.1:${await freePort()}`)
  const fault: Fault = { dir: host.dir, failing, writes: [] }
  let error: Error | undefined
  try {
    await host.boot()
    await prepare?.(host)
    faults.add(fault)
    await act(host).catch((e: Error) => {
      error = e
    })
    faults.delete(fault)
    if (error && !fault.writes.includes(failing)) throw error
    if (error) assert.match(error.message, /space|full|in the background/i, 'the error names its cause')
    if (error && (await host.settledRole()) !== to) await act(host)
    assert.equal(await host.settledRole(), to)
    const { nodeId } = host.node.state()
    await host.node.stop()
    await host.boot()
    assert.deepEqual([await host.settledRole(), host.node.state().nodeId], [to, nodeId], 'after a restart')
    assert.deepEqual(await promises.readdir(host.dir), to === 'none' ? [] : ['swarm'])
    return fault.writes
  } catch (e) {
    throw new Error(
      `${failing}: ${(e as Error).message}; the operation: ${error?.message}; ${JSON.stringify(host.node.state())}`,
    )
  } finally {
    await host.node.stop()
  }
}

for (const [name, operation] of Object.entries(OPERATIONS))
  test(`whichever write fails, ${name} takes effect or can be repeated`, async (t) => {
    t.timeout(900_000)
    let lab = await ManagerLab.create(1, DEFAULT_TIMEOUTS)
    t.teardown(() => lab.close())
    const writes = await attempt(lab, operation, 'no write')
    t.true(writes.length > 0)
    const selected = writes.filter((write, i) => (i + testSeed()) % STRIDE === 0 || ALWAYS.test(write))
    const failures: string[] = []
    for (const write of selected) {
      if (lab.managers[0]!.manager.status().members.length > 1) {
        await lab.close()
        lab = await ManagerLab.create(1, DEFAULT_TIMEOUTS)
      }
      await attempt(lab, operation, write).catch((e: Error) => {
        failures.push(e.message)
      })
    }
    t.log(`${selected.length} of ${writes.length} writes`)
    t.deepEqual(failures, [])
  })

test('a forced restore checks its address before it leaves the swarm, and says if it fails after that', async (t) => {
  t.timeout(900_000)
  const lab = await ManagerLab.create(1, DEFAULT_TIMEOUTS)
  const host = new Host(lab, await promises.mkdtemp(join(lab.dir, 'host-')), `127.0.0.1:${await freePort()}`)
  t.teardown(() => host.node.stop().then(() => lab.close()))
  await host.boot()
  await host.init()
  const backup = [...(await host.node.backup())]
  await t.throwsAsync(host.restore(backup, lab.managers[0]!.address), { message: /EADDRINUSE.*nothing was changed/ })
  t.is(await host.settledRole(), 'manager')
  faults.add({ dir: host.dir, failing: 'rename swarm.restore #1', writes: [] })
  await t.throwsAsync(host.restore(backup), { message: /has left its swarm, but the backup is not restored: ENOSPC/ })
  await host.restore(backup)
  t.is(await host.settledRole(), 'manager')
})
