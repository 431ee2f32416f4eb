// One daemon for each data root, exec root, cgroup parent and pidfile; and what a daemon does not know it leaves alone.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { trackingHierarchy } from '../../src/lab/kernel.js'
import { call, docker, type Lab, type LabHost, lab, ok, SHOALD, until, webImage } from './support.js'

let l: Lab
let h: LabHost
let image: string

test.before(async () => {
  l = await lab('iown', '10.92.52', 1, 0)
  h = l.plan.hosts[0] as LabHost
  image = await webImage(l, h)
})
test.after.always(() => l?.down())

/** The command of a second daemon on the lab's host, with its own paths unless they are overridden. */
function second(place: Record<string, string> = {}): string[] {
  const dir = join(l.plan.dir, 'second')
  const flags = {
    'data-root': join(dir, 'data'),
    'exec-root': join(dir, 'run'),
    'cgroup-parent': `/shoal-lab/${l.plan.name}/second`,
    pidfile: join(dir, 'pid'),
    host: `unix://${join(dir, 'sock')}`,
    'insecure-registry': l.plan.registry,
    'config-file': join(dirname(h.socket), 'daemon.json'),
    ...place,
  }
  const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])
  return [`--net=/run/netns/${h.netns}`, SHOALD, ...args]
}

const pidOf = (host: LabHost, name: string): Promise<string> => ok(host, 'inspect', '-f', '{{.State.Pid}}', name)
const page = (port: number): Promise<string> =>
  l.inNetns(h.netns, ['curl', '-fsS', '-m', '5', `http://127.0.0.1:${port}/`])
/** Fetches the page of a container that was just started, whose server may not listen yet. */
const firstPage = (port: number): Promise<string> => until(`port ${port} answers`, 60, () => page(port))

test.serial(
  'a second daemon reports the owner of the data root, exec root, cgroup parent or pidfile, and touches nothing',
  async (t) => {
    await ok(h, 'run', '-d', '--name', 'stays', image, 'sleep', '1000')
    const pid = await pidOf(h, 'stays')
    const daemon = l.daemonPid(h)
    for (const [flag, path, what] of [
      ['data-root', h.dataRoot, 'data root'],
      ['exec-root', h.execRoot, 'exec root'],
      ['cgroup-parent', `${h.cgroup}/containers`, 'cgroup parent'],
      ['pidfile', join(dirname(h.socket), 'shoald.pid'), 'pidfile'],
    ] as const) {
      const r = spawnSync('nsenter', second({ [flag]: path }), { encoding: 'utf8', timeout: 30_000 })
      t.is(r.status, 1, flag)
      const since = `20\\d\\d-\\d\\d-\\d\\dT[0-9:.]+Z`
      t.regex(
        r.stderr,
        new RegExp(
          `^failed to start daemon: ${what} ${path} is in use by process ${daemon}, the shoald of data root ${h.dataRoot}, since ${since}; stop it, or choose another with --${flag}\n$`,
          'm',
        ),
      )
    }
    t.is(await pidOf(h, 'stays'), pid)
    t.is(await ok(h, 'exec', 'stays', 'echo', 'alive'), 'alive')
    await ok(h, 'rm', '-f', 'stays')
  },
)

test.serial(
  'a second daemon with places of its own works beside the first, in the same network namespace',
  async (t) => {
    await ok(h, 'run', '-d', '--name', 'first', '-p', '8081:80', image)
    const p = spawn('nsenter', second(), { stdio: 'ignore' })
    // In the host's control group, the process ends with the lab even if this test fails.
    writeFileSync(join(trackingHierarchy(), h.cgroup, 'daemon/cgroup.procs'), String(p.pid))
    const other: LabHost = { ...h, socket: join(l.plan.dir, 'second/sock') }
    await until('the second daemon answers', 60, () => call(other.socket, 'GET', '/_ping'))
    await ok(other, 'run', '-d', '--name', 'second', '-p', '8082:80', await webImage(l, other))
    await ok(h, 'run', '-d', '--name', 'third', '-p', '8083:80', image)
    for (const port of [8081, 8082, 8083]) t.regex(await firstPage(port), /It swims/, String(port))
    const ended = once(p, 'exit')
    p.kill('SIGTERM')
    t.deepEqual(await ended, [0, null], 'the daemon exits with status 0, and not by a signal')
    for (const port of [8081, 8083]) t.regex(await page(port), /It swims/, String(port))
    await ok(h, 'rm', '-f', 'first', 'third')
  },
)

test.serial(
  'containers of another data root run on with their networks, and their own daemon finds them again',
  async (t) => {
    t.timeout(240_000)
    await ok(h, 'network', 'create', 'mine')
    await ok(h, 'run', '-d', '--name', 'web', '-p', '8081:80', '--network', 'mine', '--ipc', 'shareable', image)
    await ok(h, 'run', '-d', '--name', 'plain', '-p', '8082:80', image)
    for (const port of [8081, 8082]) await firstPage(port)
    const pids = await Promise.all(['web', 'plain'].map((n) => pidOf(h, n)))
    await l.killDaemon(h)

    const other: LabHost = { ...h, dataRoot: `${h.dataRoot}-other` }
    await l.startDaemon(other)
    t.deepEqual(await call(h.socket, 'GET', '/containers/json?all=1'), [])
    const warning = readFileSync(h.log, 'utf8')
      .split('\n')
      .find((line) => line.includes('another data root'))!
    t.true(warning.includes(`start shoald with --data-root ${h.dataRoot}; to kill them: kill -9`), warning)
    for (const pid of pids) t.true(warning.includes(pid))
    const same = await webImage(l, other)
    await ok(other, 'network', 'create', 'mine')
    await ok(other, 'run', '-d', '--name', 'web', '-p', '8083:80', '--network', 'mine', same)
    await ok(other, 'run', '-d', '--name', 'plain', '-p', '8084:80', same)
    for (const port of [8081, 8082]) t.regex(await page(port), /It swims/, String(port))
    for (const port of [8083, 8084]) t.regex(await firstPage(port), /It swims/, String(port))
    t.is(await ok(other, 'exec', 'web', 'wget', '-qO-', 'http://web/').then((x) => /It swims/.test(x)), true)
    const theirs = await pidOf(other, 'web')
    await l.killDaemon(h)

    await l.startDaemon(h)
    t.deepEqual(await Promise.all(['web', 'plain'].map((n) => pidOf(h, n))), pids)
    for (const port of [8081, 8082, 8083, 8084]) t.regex(await page(port), /It swims/, String(port))
    await ok(h, 'rm', '-f', 'web', 'plain')
    await l.killDaemon(h)

    // The first one's are gone by now: the second still finds its own.
    await l.startDaemon(other)
    t.is(await pidOf(other, 'web'), theirs)
    t.regex(await page(8083), /It swims/)
    await ok(other, 'rm', '-f', 'web', 'plain')
    t.is((await docker(other, ['run', '--rm', same, 'true'])).status, 0)
    await l.killDaemon(h)
    await l.startDaemon(h)
    await until('the daemon answers', 60, () => ok(h, 'version'))
  },
)
