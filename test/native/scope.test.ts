// Containers as systemd scopes: the D-Bus messages that systemd receives, and what is left to it.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { nativeDirectory } from '../support/native-directory.js'
import { bin, type Json, makeConfig, type Output, traces } from './helpers.js'
import { Manager } from './manager.js'
import { run, runtimeKit } from './runtime-helpers.js'

const kit = runtimeKit('scope')
let count = 0

interface Scope {
  readonly manager: Manager
  readonly id: string
  readonly call: (...args: string[]) => Promise<Output>
  /** run --detach, with the container's streams in files. */
  readonly start: () => Promise<Output>
}

function scope(t: ExecutionContext, cgroupsPath: string, resources: Json = {}): Scope {
  const dir = join(kit.base, `scope${++count}`)
  const id = `s${process.pid}x${count}`
  mkdirSync(dir)
  const config = makeConfig(['/bin/sleep', '1000'])
  config.root.path = kit.image
  config.linux.cgroupsPath = cgroupsPath.replace('ID', id)
  config.linux.resources = resources
  writeFileSync(join(dir, 'config.json'), JSON.stringify(config))
  const manager = Manager.start(join(dir, 'manager'))
  const command = [bin('shoal-runtime'), '--root', kit.state, '--systemd-cgroup']
  const call = (...args: string[]): Promise<Output> => manager.run([...command, ...args])
  t.teardown(async () => {
    await call('delete', '--force', id)
    manager.close()
  })
  const err = join(dir, 'err')
  return {
    manager,
    id,
    call,
    async start() {
      const quiet = ['sh', '-c', '"$@" < /dev/null > /dev/null 2> "$0"', err]
      const r = await manager.run([...quiet, ...command, 'run', '--detach', '--bundle', dir, id])
      return { ...r, stderr: readFileSync(err, 'utf8') }
    },
  }
}

run('a container is a scope in its slice, from its birth to its end', async (t) => {
  const { manager, id, call, start } = scope(t, `native${process.pid}.slice:shoal:ID`)
  const slice = `native${process.pid}.slice`
  const started = await start()
  t.is(started.code, 0, started.stderr)
  const [asked] = manager.asked
  t.like(asked, { member: 'StartTransientUnit', unit: `shoal-${id}.scope` })
  t.like(asked!.properties, { Slice: slice, Delegate: true, DefaultDependencies: false, TasksMax: 2n ** 64n - 1n })
  const { pid } = JSON.parse((await call('state', id)).stdout) as { pid: number }
  const group = manager.groupOf(`shoal-${id}.scope`, slice)
  t.is(readFileSync(join(group, 'cgroup.procs'), 'utf8'), `${pid}\n`, 'the process that stood in is gone')
  t.is(
    (await call('exec', id, '/bin/cat', '/proc/self/cgroup')).stdout.split('\n').find((l) => l.startsWith('0::')),
    '0::/',
  )
  const deleted = await call('delete', '--force', id)
  t.is(deleted.code, 0, deleted.stderr)
  t.true(existsSync(group), 'the manager takes it away')
  t.deepEqual(
    traces(id).filter((l) => l.startsWith('process')),
    [],
  )
})

run('limits are sent in the units of the manager, and again when they change', async (t) => {
  const MiB = 1 << 20
  const { manager, id, start } = scope(t, ':docker:ID', {
    memory: { limit: 64 * MiB, swap: 96 * MiB, reservation: MiB },
    cpu: { quota: 55_500, period: 100_000, shares: 1024, cpus: '0-1,9', mems: '0' },
    pids: { limit: 50 },
    blockIO: { weight: 500 },
  })
  // Where the v2 tree has not these controllers, the container is refused after its scope was made.
  await start()
  const { unit, properties } = manager.asked[0]!
  t.is(unit, `docker-${id}.scope`)
  t.like(properties, {
    Slice: 'system.slice',
    MemoryMax: BigInt(64 * MiB),
    MemorySwapMax: BigInt(32 * MiB),
    MemoryLow: BigInt(MiB),
    CPUQuotaPeriodUSec: 100_000n,
    CPUQuotaPerSecUSec: 560_000n,
    CPUWeight: 100n,
    TasksMax: 50n,
    IOWeight: 4950n,
    AllowedCPUs: [0b11, 0b10],
    AllowedMemoryNodes: [1],
  })
  const other = scope(t, 'a-b.slice:x:ID')
  t.is((await other.start()).code, 0)
  await other.call('update', '--pids-limit', '-1', '--cpu-quota', '-1', other.id)
  t.deepEqual(other.manager.asked[1], {
    member: 'SetUnitProperties',
    unit: `x-${other.id}.scope`,
    properties: { CPUQuotaPerSecUSec: 2n ** 64n - 1n, TasksMax: 2n ** 64n - 1n },
  })
})

run('the scope of the last run may still be there; any other refusal is reported', async (t) => {
  const again = scope(t, ':shoal:ID')
  for (let i = 0; i < 3; i++)
    again.manager.refuse('StartTransientUnit', 'org.freedesktop.systemd1.UnitExists', 'Unit was already loaded')
  const started = await again.start()
  t.is(started.code, 0, started.stderr)
  const refused = scope(t, ':shoal:ID')
  refused.manager.refuse('StartTransientUnit', 'org.freedesktop.DBus.Error.LimitsExceeded', 'Too many units')
  t.regex((await refused.start()).stderr, /systemd refused StartTransientUnit: Too many units/)
  const failed = scope(t, ':shoal:ID')
  failed.manager.result = 'failed'
  t.regex((await failed.start()).stderr, /systemd did not make shoal-.*\.scope: its job ended as 'failed'/)
})

run(
  'a path that is no SLICE:PREFIX:NAME, and a slice that is none, are refused with the form that is wanted',
  async (t) => {
    for (const [path, message] of [
      ['/shoal/x', /linux.cgroupsPath is '\/shoal\/x': with --systemd-cgroup it must be SLICE:PREFIX:NAME/],
      ['shoal:shoal:x', /'shoal' is not a systemd slice: use a name as in system.slice/],
      ['a--b.slice:shoal:x', /'a--b.slice' is not a systemd slice/],
    ] as const) {
      const r = await scope(t, path).start()
      t.is(r.code, 1)
      t.regex(r.stderr, message)
    }
  },
)

run('the daemon asks for a part of the tree, and for the state of the machine', async (t) => {
  const manager = Manager.start(join(kit.base, 'delegate'))
  t.teardown(() => manager.close())
  const script = `const n = require(${JSON.stringify(`${nativeDirectory}shoal.node`)})
    console.log(n.delegateGroup(['/abs/keeper', '--keep', '/run/x']), n.machineState())`
  const r = await manager.run([process.execPath, '-e', script])
  t.is(r.stdout, '/shoal.slice/shoal-containers.service stopping\n', r.stderr)
  t.like(manager.asked[0], { member: 'StartTransientUnit', unit: 'shoal-containers.service' })
  t.like(manager.asked[0]!.properties, {
    Slice: 'shoal.slice',
    Type: 'notify',
    Delegate: true,
    KillMode: 'process',
    RefuseManualStop: true,
    ExecStart: [['/abs/keeper', ['/abs/keeper', '--keep', '/run/x'], false]],
    OOMScoreAdjust: -999,
  })
})
