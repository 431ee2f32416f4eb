import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import {
  call,
  clock,
  docker,
  type Lab,
  type LabHost,
  lab,
  ok,
  type Result,
  running,
  until,
  webImage,
} from './support.js'

let l: Lab
let m1: LabHost
let m2: LabHost

/** Gives a host's daemon a data root that can run full. `Lab.down` unmounts it. */
async function smallDisk(h: LabHost, mib: number): Promise<void> {
  await l.killDaemon(h)
  rmSync(h.dataRoot, { recursive: true, force: true })
  mkdirSync(h.dataRoot, { mode: 0o710 })
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mib}m,mode=0710`, 'small', h.dataRoot])
  await l.startDaemon(h)
}

const filler = (h: LabHost): string => join(h.dataRoot, 'filler')

/** Takes all space but so many MiB. */
function fill(h: LabHost, leaveMib: number): void {
  try {
    execFileSync('dd', ['if=/dev/zero', `of=${filler(h)}`, 'bs=4k', 'oflag=append', 'conv=notrunc'], {
      stdio: 'ignore',
    })
  } catch {
    // Full, as wanted.
  }
  if (leaveMib > 0) {
    const size = Number(execFileSync('stat', ['-c', '%s', filler(h)], { encoding: 'utf8' }))
    execFileSync('truncate', ['-s', String(size - leaveMib * 1024 * 1024), filler(h)])
  }
}

const free = (h: LabHost): void => rmSync(filler(h))
const logged = (h: LabHost, words: string): number => readFileSync(h.log, 'utf8').split(words).length - 1
const service = (name: string): object => ({
  Name: name,
  Labels: { pad: 'x'.repeat(2000) },
  TaskTemplate: { ContainerSpec: { Image: 'none:1' } },
  Mode: { Replicated: { Replicas: 0 } },
})

test.before(async () => {
  l = await lab('ifd', '10.92.8', 2, 0)
  ;[m1, m2] = l.plan.hosts as [LabHost, LabHost]
})
test.after.always(() => l.down())

test.serial('swarm init on a disk with too little space is refused at once, with path, sizes and remedy', async (t) => {
  t.timeout(240_000)
  await smallDisk(m2, 120)
  fill(m2, 20)
  const begun = clock.monotonic()
  const r = await docker(m2, ['swarm', 'init', '--advertise-addr', m2.address])
  t.is(r.status, 1)
  t.regex(
    r.stderr,
    /no space left on device: a manager's log needs 64 MiB at .*\/swarm and (19|20) MiB are free; free space/,
  )
  t.true(r.stderr.includes(m2.dataRoot), r.stderr)
  // Not the minute that a manager has to find its leader.
  t.true(clock.monotonic() - begun < 50_000)
  t.is(await ok(m2, 'info', '--format', '{{.Swarm.LocalNodeState}}'), 'inactive')
  free(m2)
  await ok(m2, 'swarm', 'init', '--advertise-addr', m2.address)
  await ok(m2, 'swarm', 'leave', '--force')
})

test.serial('a host that boots with a full disk is in its swarm, and manages it once there is space', async (t) => {
  t.timeout(240_000)
  await ok(m2, 'swarm', 'init', '--advertise-addr', m2.address)
  await l.kill(m2)
  fill(m2, 0)
  await l.start(m2)
  t.is(await ok(m2, 'info', '--format', '{{.Swarm.LocalNodeState}}'), 'active')
  free(m2)
  await until('the node is ready', 60, async () => (await ok(m2, 'node', 'ls', '--format', '{{.Status}}')) === 'Ready')
  await ok(m2, 'swarm', 'leave', '--force')
})

test.serial('a service that keeps filling the only manager is named, and removed with its volume', async (t) => {
  t.timeout(240_000)
  execFileSync('mount', ['-o', 'remount,size=200m', m2.dataRoot])
  await ok(m2, 'swarm', 'init', '--advertise-addr', m2.address)
  const image = await webImage(l, m2)
  const flags = ['-d', '--no-resolve-image', '--stop-signal', 'KILL']
  const writer = ['sh', '-c', 'while :; do cat /dev/zero >>/d/f; sleep 0.05; done 2>/dev/null']
  await ok(
    m2,
    'service',
    'create',
    ...flags,
    '--name',
    'writer',
    '-p',
    '80',
    '--mount',
    'src=data,dst=/d',
    image,
    ...writer,
  )
  await until('the status names the volume', 60, async () =>
    JSON.stringify(await call(m2.socket, 'GET', '/shoal/status')).includes(
      'full; it holds volume data of service writer',
    ),
  )
  await l.killDaemon(m2)
  await l.startDaemon(m2)
  await until('the manager answers again', 60, () => ok(m2, 'service', 'ls', '-q'))
  t.regex((await docker(m2, ['service', 'scale', '-d', 'writer=2'])).stderr, /only stopping, scaling down and removing/)
  await ok(m2, 'service', 'rm', 'writer')
  await until('the volume is removed', 60, () => ok(m2, 'volume', 'rm', 'data'))
  await until('changes are accepted', 60, () => ok(m2, 'service', 'create', ...flags, '--name', 'web', image))
  await running(m2, 'web', 1, 60)
  t.is(logged(m2, 'what="network update"'), 0)
  await ok(m2, 'swarm', 'leave', '--force')
})

test.serial(
  'a manager without a reserve whose log meets a full disk starts again by itself once there is space; containers and acknowledged writes stay',
  async (t) => {
    t.timeout(240_000)
    await smallDisk(m1, 250)
    const image = await webImage(l, m1)
    // Enough for a manager, but not for its reserve too.
    fill(m1, 71)
    await ok(m1, 'swarm', 'init', '--autolock', '--advertise-addr', m1.address)
    await ok(m1, 'service', 'create', '-d', '--name', 'web', '--no-resolve-image', image)
    const key = await ok(m1, 'swarm', 'unlock-key', '-q')
    const [task] = await running(m1, 'web', 1, 60)
    const pid = task!.Status.ContainerStatus!.PID
    const acknowledged = new Set<string>()
    const down = async (): Promise<boolean> =>
      /no space left/.test(await ok(m1, 'info', '--format', '{{.Swarm.Error}}'))
    let n = 0
    let attempts = 0
    do {
      t.true(++attempts <= 10, 'the look at the free space is always first')
      if (attempts > 1) {
        // The manager saw the full disk before a write met it, and refused: that is not what this test is about.
        execFileSync('truncate', ['-s', '-70M', filler(m1)])
        await until('writes are accepted again', 60, () =>
          call(m1.socket, 'POST', '/services/create', { body: service(`again${n++}`) }),
        )
      }
      fill(m1, 0)
      for (let refused = false; !refused;) {
        const name = `svc${n++}`
        try {
          await call(m1.socket, 'POST', '/services/create', { body: service(name), timeoutMs: 15_000 })
          acknowledged.add(name)
        } catch {
          refused = true
        }
      }
      await clock.sleep(300)
    } while (!(await down()))
    // A write of the manager's own can have met the full disk after an earlier attempt.
    const restarts = logged(m1, 'disk space is available: restarting manager')
    t.true(restarts < attempts)
    t.is(logged(m1, 'disk is full: manager stopped'), restarts + 1)
    const refused = await docker(m1, ['service', 'ls'])
    t.is(refused.status, 1)
    t.regex(
      refused.stderr,
      /the manager on this node does not run: no space left on device: .* MiB needed\); free space there/,
    )
    t.is(await ok(m1, 'ps', '-q', '--filter', 'label=com.docker.swarm.service.name=web').then((x) => x.length), 12)
    free(m1)
    await until('the manager answers again', 60, () => ok(m1, 'service', 'ls', '-q'))
    t.is(logged(m1, 'disk space is available: restarting manager'), restarts + 1)
    t.is(await ok(m1, 'info', '--format', '{{.Swarm.Error}}'), '')
    const names = new Set((await ok(m1, 'service', 'ls', '--format', '{{.Name}}')).split('\n'))
    t.deepEqual(
      [...acknowledged].filter((x) => !names.has(x)),
      [],
    )
    const [same] = await running(m1, 'web', 1, 60)
    t.is(same!.Status.ContainerStatus!.PID, pid)
    await ok(m1, 'service', 'create', '-d', '--name', 'after', '--replicas', '0', '--no-resolve-image', image)
    // The agent found its manager again, and takes orders.
    await ok(m1, 'service', 'scale', '-d', 'web=2')
    await running(m1, 'web', 2, 60)

    // A locked manager on a full disk says why it does not run, and needs no second unlock.
    await l.killDaemon(m1)
    rmSync(join(m1.dataRoot, 'swarm/raft/e1/log.reserve'), { force: true })
    rmSync(join(m1.dataRoot, 'swarm/raft/e2/log.reserve'), { force: true })
    await l.startDaemon(m1)
    fill(m1, 0)
    const unlock = (): Promise<Result> => docker(m1, ['swarm', 'unlock'], { input: `${key}\n` })
    t.regex((await unlock()).stderr, /is unlocked, but its manager does not run: no space left on device/)
    free(m1)
    await until('the manager answers again', 60, () => ok(m1, 'service', 'inspect', 'after'))
  },
)
